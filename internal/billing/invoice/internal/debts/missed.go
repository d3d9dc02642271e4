package debts

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// missedItems returns the items that a line or a gap lacks, although they were accepted or are too old for that. An
// entry may stand for a run of a gap's items.
func (p *Planner) missedItems(ctx context.Context, s *store.Stored) (missed []*ledger.Entry, err error) {
	if !s.Lacks.IsPositive() {
		return nil, nil
	}
	line := s.Facts.Fresh()
	if s.Invoice == "" { // what was accepted by its end is in time
		line.Drafted = s.End
		line.Fixed = s.End
	}
	runs := verdict.Runs([]*verdict.Result{&line}, false)
	_, err = p.EachRun(ctx, s.Start, ledger.OfCustomers(s.Names()).StampedSince(s.Start), runs, func(it *ledger.Entry) {
		own := slices.Contains(s.Names(), it.Customer) && it.Meter == s.Meter && s.Span().Has(it.At)
		owed := it.Cancel == nil && (it.Arrived() || it.GivenUp != "")
		if own && owed && (s.Invoice == "" || s.Misses(it)) {
			missed = append(missed, it)
		}
	})
	return missed, err
}

// findHold notes whether some of a debt's items are of usage that has waited in weir, before it became an item.
func (p *Planner) findHold(ctx context.Context, d *settle.Debt, missed []*ledger.Entry) error {
	if d.Findings.Held || missed == nil {
		return nil
	}
	var whose []string
	since := p.Now
	for _, it := range missed {
		whose = append(whose, it.TenantKey, it.Customer)
		since = ledger.Earlier(since, it.At)
	}
	releases, err := store.Releases(ctx, p.Config, since, whose)
	d.Findings.Held = slices.ContainsFunc(releases, func(r store.Release) bool { return slices.ContainsFunc(missed, r.MayHaveFreed) })
	return err
}
