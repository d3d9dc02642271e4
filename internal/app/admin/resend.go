package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// copying returns the step that locks the next items of a preview, and has enqueue copy them, a page at a time.
func copying(ctx context.Context, p *Preview, enqueue func(pgx.Tx, *action.Act, []*machine.Record) error) action.Step {
	return func(tx pgx.Tx, a *action.Act) error {
		same, left, err := action.TakeShown(ctx, tx, p.Token, p.digests)
		if err == nil {
			err = inOldOrder(ctx, tx, same, func(page []*machine.Record) error { return enqueue(tx, a, page) })
		}
		if err != nil {
			return err
		}
		return note(a, same, left)
	}
}

// inOldOrder calls do for pages of locked items. One that is itself a copy has the place of its original.
func inOldOrder(ctx context.Context, tx pgx.Tx, items []machine.Recovery, do func([]*machine.Record) error) error {
	ids := recoveryIDs(items)
	originals := map[int64]int64{}
	err := each(ctx, tx, inspect.Filter{IDs: ids, OldestFirst: true, Brief: true}, func(r *machine.Record) error {
		originals[r.ID] = originalOf(r)
		return nil
	})
	slices.SortFunc(ids, func(a, b int64) int { return cmp.Compare(originals[a], originals[b]) })
	for len(ids) > 0 && err == nil {
		n := 1
		for n < len(ids) && ids[n] > ids[n-1] {
			n++
		}
		err = inPages(ctx, tx, ids[:n], do)
		ids = ids[n:]
	}
	return err
}

// recoveryIDs never returns nil, which as a filter would select all items.
func recoveryIDs(items []machine.Recovery) []int64 {
	ids := []int64{}
	for _, item := range items {
		ids = append(ids, item.ID)
	}
	return ids
}

// inPages calls do for items whose ids rise. It holds a page of payloads at a time.
func inPages(ctx context.Context, tx pgx.Tx, items []int64, do func([]*machine.Record) error) error {
	var page []*machine.Record
	bytes := 0
	return each(ctx, tx, inspect.Filter{IDs: items, OldestFirst: true}, func(r *machine.Record) (err error) {
		page = append(page, r)
		bytes += len(r.Payload)
		if bytes > pageBytes || len(items) == 1 {
			err = do(page)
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
	twice := Answer{Question: d.twiceQuestion(), Answer: "Not through weir: the destination refused these items, and none " +
		"has been replaced yet. Abandon any item that somebody has sent again by hand."}
	if !d.Messages {
		twice.Answer = cannotKnow
	}
	if d.Risky > 0 {
		twice.Warn = true
		twice.Answer = fmt.Sprintf("Maybe, for %s: see the caution. Abandon an item only if you find that it has arrived in another way.", units.Plural(d.Risky, "item"))
	}
	order := Answer{Question: "In which order?", Answer: "The copies are enqueued in their original order. " +
		"Later items may have been sent already, unless the lane has order: stop_the_line."}
	if len(d.originals) > action.Portion && !slices.IsSorted(d.originals) {
		order.Warn = true
		order.Answer = "With this many items, those that are themselves copies of earlier items lose their original " +
			"position. If the order matters, first replace those by their ids."
	}
	return []Answer{
		{Question: "What is sent?", Answer: "A copy of each item, with a new identifier. The original stays rejected, and " +
			"its history links to the copy."},
		{Question: "Is the cause gone?", Answer: "Only sending shows that. If it isn't, the copies are rejected too.", Warn: true},
		order,
		twice,
	}
}
