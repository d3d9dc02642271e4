package admin

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/machine"
)

// Resend is Replace without a correction: it abandons rejected items, and enqueues a copy of each, in their order.
var Resend = &Action{Name: Replace.Name, From: []machine.State{machine.Rejected}, to: machine.Pending}

// resending returns the step that replaces the next items of a preview. It refuses if the usage of an item was written
// off or may have been corrected since the preview, which the item itself doesn't show.
func (db *Database) resending(ctx context.Context, p *Preview, c Confirmation) (action.Step, error) {
	types, err := db.laneTypes(ctx)
	if err != nil {
		return nil, err
	}
	rest := machine.Filter{Preview: p.Token, States: Resend.From, OldestFirst: true}
	known, err := db.rejections(ctx, rest, types)
	if err != nil {
		return nil, err
	}
	err = each(ctx, db, rest, func(r *machine.Record) error {
		switch problem, risk := known.judge(r); {
		case problem != "":
			return action.Inputf("item %d: %s. Nothing more was done: run the preview again", r.ID, problem)
		case risk != "" && p.Risky == 0 && !c.MayBillTwice:
			return action.Inputf("item %d: %s. Nothing more was done: run the preview again", r.ID, risk)
		}
		return nil
	})
	return func(tx pgx.Tx, a *machine.Act) error {
		same, left, err := machine.TakeShown(ctx, tx, p.Token, p.digests)
		if err != nil {
			return err
		}
		if err := resend(ctx, tx, same, c.By); err != nil {
			return err
		}
		return note(a, same, left)
	}, err
}

// resend replaces locked items with copies. It holds a page of payloads at a time.
func resend(ctx context.Context, tx pgx.Tx, items []machine.Recovery, by machine.Operator) error {
	f := machine.Filter{IDs: []int64{}, OldestFirst: true}
	for _, item := range items {
		f.IDs = append(f.IDs, item.ID)
	}
	var page []Successor
	bytes := 0
	return each(ctx, tx, f, func(r *machine.Record) (err error) {
		s := (&Correction{}).succeed(r)
		if s.Problem != "" {
			return fmt.Errorf("item %d: %s: run the preview again", r.ID, s.Problem)
		}
		page = append(page, s)
		bytes += len(r.Payload)
		if bytes > pageBytes || len(items) == 1 {
			err = replaceAll(ctx, tx, page, by)
			page = nil
			bytes = 0
		}
		items = items[1:]
		return err
	})
}

// resent returns what would happen to a rejected item.
func (d *draft) resent(r *machine.Record, result Result, known *rejections) Result {
	problem, risk := known.judge(r)
	if problem == "" {
		problem = (&Correction{}).succeed(r).Problem
	}
	result.Problem = problem
	if problem == "" && risk != "" {
		result.Caution = fmt.Sprintf("%s. If so, it is %s twice.", risk, d.types.fate(r.Exporter))
		d.sends.risky++
	}
	return result
}

// resendChecks returns what a person should know before they send rejected items again.
func (d *draft) resendChecks() []Answer {
	twice := Answer{Question: d.twiceQuestion(), Answer: "No. They were refused, and none has a replacement yet."}
	if d.Risky > 0 {
		twice.Warn = true
		twice.Answer = fmt.Sprintf("Yes, for %s: see the caution. Look at what has arrived, and abandon the items that it covers.", units.Plural(d.Risky, "item"))
	}
	return []Answer{
		{Question: "What is sent?", Answer: "A copy of each item, with a new identifier. The item stays rejected, and names its copy."},
		{Question: "Is the cause gone?", Answer: "Only sending shows that. If it isn't, the copies are rejected too.", Warn: true},
		{Question: "In which order?", Answer: "They are enqueued in their old order. Only a lane with stop_the_line has kept later items behind them."},
		twice,
	}
}
