package confirm

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file confirms a line with more waiting items than fit into memory. They are read twice: first for their total,
// and then a part at a time.

// release drops the waiting items, and notes when they were enqueued.
func (p *proof) release() {
	if p.released == nil {
		p.released = map[time.Time]int{}
	}
	for _, e := range p.waiting {
		p.released[e.InsertedAt.UTC().Truncate(time.Minute)]++
	}
	p.waiting = nil
}

// parts returns spans of time in which about so many of the released items were enqueued.
func (p *proof) parts(size int) (all []feeds.Span) {
	items := size
	for _, minute := range slices.SortedFunc(maps.Keys(p.released), time.Time.Compare) {
		if items >= size {
			all = append(all, feeds.Span{Start: minute})
			items = 0
		}
		all[len(all)-1].End = minute.Add(time.Minute)
		items += p.released[minute]
	}
	return all
}

// applyInParts is apply for a line whose items were released. At the deadline it leaves the line due.
func (c *confirmation) applyInParts(ctx context.Context, p *proof) error {
	p.release()
	offered := false
	mayLapse := p.Closed() && c.now.Sub(p.Start) > sumsFor()
	if p.equalsSent(c.forgotten) || mayLapse {
		for _, part := range p.parts(c.mostHeld) {
			if offered && time.Now().After(c.deadline) {
				return nil
			}
			n, err := c.applyPart(ctx, p, part)
			if err != nil {
				return err
			}
			offered = offered || n > 0
		}
	}
	next := p.next(c.now, offered || slices.ContainsFunc(p.disputes, p.Span().Overlaps))
	_, err := c.DB.Exec(ctx, postponeProofsSQL, []int64{p.id}, []*time.Time{p.due}, []*time.Time{next})
	return fetch.Wrap("note the lines whose items are confirmed", err)
}

// applyPart reads the waiting items that were enqueued in a span, and returns how many it has offered for confirmation.
func (c *confirmation) applyPart(ctx context.Context, p *proof, enqueued feeds.Span) (int, error) {
	// The line's total may lack an item that was accepted since.
	items := ledger.OfCustomers(ledger.Names(p.Names())).Enqueued(enqueued.Start, enqueued.End).Until(c.now)
	_, err := c.EachEntry(ctx, p.Start, items, func(e *ledger.Entry) {
		e.Payload = nil
		if slices.Contains(p.Names(), e.Customer) && e.Meter == p.Meter && p.Span().Has(e.At) && p.awaits(e) {
			p.waiting = append(p.waiting, e)
		}
	})
	if err != nil {
		return 0, err
	}
	offered := append(p.proven(c.forgotten), p.lapsed(c.now)...)
	p.waiting = nil
	levels := map[string]bool{p.Meter: p.Facts.Formula == ledger.Last}
	return len(offered), c.refused.Keep(c.by.ConfirmInvoiced(ctx, offered, levels))
}
