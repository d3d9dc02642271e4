package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// resend replaces locked items with copies. One that is itself a copy keeps the place of its original.
func resend(ctx context.Context, tx pgx.Tx, items []machine.Recovery, by machine.Operator) error {
	f := machine.Filter{IDs: []int64{}, OldestFirst: true}
	for _, item := range items {
		f.IDs = append(f.IDs, item.ID)
	}
	originals := map[int64]int64{}
	err := each(ctx, tx, f, func(r *machine.Record) error {
		originals[r.ID] = originalOf(r)
		return nil
	})
	ids := f.IDs
	slices.SortFunc(ids, func(a, b int64) int { return cmp.Compare(originals[a], originals[b]) })
	for len(ids) > 0 && err == nil {
		n := 1
		for n < len(ids) && ids[n] > ids[n-1] {
			n++
		}
		err = copyItems(ctx, tx, ids[:n], by)
		ids = ids[n:]
	}
	return err
}

// copyItems replaces items whose ids rise. It holds a page of payloads at a time.
func copyItems(ctx context.Context, tx pgx.Tx, items []int64, by machine.Operator) error {
	var page []Successor
	bytes := 0
	return each(ctx, tx, machine.Filter{IDs: items, OldestFirst: true}, func(r *machine.Record) (err error) {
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
	if problem == "" {
		d.originals = append(d.originals, originalOf(r))
	}
	if problem == "" && risk != "" {
		result.Caution = fmt.Sprintf("%s. If so, it is %s twice.", risk, d.types.fate(r.Exporter))
		d.sends.risky++
	}
	return result
}

// resendChecks returns what a person should know before they send rejected items again.
func (d *draft) resendChecks() []Answer {
	twice := Answer{Question: d.twiceQuestion(), Answer: "Not through weir: they were refused, and none has a replacement. Abandon any that somebody has sent again by hand."}
	if d.Risky > 0 {
		twice.Warn = true
		twice.Answer = fmt.Sprintf("Yes, for %s: see the caution. Look at what has arrived, and abandon the items that it covers.", units.Plural(d.Risky, "item"))
	}
	order := Answer{Question: "In which order?", Answer: "They are enqueued in their old order. Only a lane with stop_the_line has kept later items behind them."}
	if len(d.originals) > machine.Portion && !slices.IsSorted(d.originals) {
		order.Warn = true
		order.Answer = "Among so many, the copies that were rejected again lose their place. If the order matters, first send those by their ids."
	}
	return []Answer{
		{Question: "What is sent?", Answer: "A copy of each item, with a new identifier. The item stays rejected, and names its copy."},
		{Question: "Is the cause gone?", Answer: "Only sending shows that. If it isn't, the copies are rejected too.", Warn: true},
		order,
		twice,
	}
}
