package debts

import (
	"context"
	"errors"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/compare"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// HasSurplus reports whether the provider has surely counted more for a line's account since some time than weir can
// explain. It returns false if the provider doesn't tell, or the key may not ask.
func (p *Planner) HasSurplus(ctx context.Context, s *store.Stored, since time.Time) (bool, error) {
	reader, tells := p.Provider.(feeds.TotalReader)
	in := feeds.Span{Start: since.Truncate(time.Minute), End: p.Now.Truncate(time.Minute).Add(time.Minute)}
	if !tells || s.Facts.Formula == ledger.Last || !in.Start.Before(in.End) {
		return false, nil
	}
	// THE PROVIDER IS ASKED FIRST, so that each of weir's items in its total is known to be sent.
	var counted decimal.Decimal
	for _, id := range metersOf(ctx, p.Config, s, in.Start) {
		total, err := reader.Total(ctx, s.Customer, id, in, p.Budget)
		if errors.Is(err, feeds.ErrPermission) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		counted = counted.Add(total)
	}
	if !counted.IsPositive() {
		return false, nil
	}
	sent, err := p.mostSent(ctx, s, in)
	if err != nil {
		return false, err
	}
	rounding := counted.Shift(-9) // the provider may add up doubles
	if counted.Sub(sent).LessThanOrEqual(rounding) {
		return false, nil
	}
	return compare.AccountsForAll(ctx, p.Config, &s.Result, in, p.Now)
}

// sumsLag is how long weir allows a correction to be missing from the provider's running total.
const sumsLag = 15 * time.Minute

// mostSent returns the most that weir's items of some time can have added to the provider's total.
func (p *Planner) mostSent(ctx context.Context, s *store.Stored, in feeds.Span) (sent decimal.Decimal, err error) {
	surelyCounted := func(it *ledger.Entry) bool { return it != nil && it.Arrived() && p.Now.Sub(it.Accepted) > sumsLag }
	runs := &ledger.Runs{
		Spans:    map[string][]ledger.Span{s.Customer: {verdict.CutAt(in.Start), verdict.CutAt(in.End)}},
		Suffices: func(*ledger.Entry) bool { return true },
	}
	_, err = p.EachRun(ctx, in.Start, ledger.OfCustomers(s.Names()), runs, func(it *ledger.Entry) {
		if it.Customer != s.Customer || it.Meter != s.Meter || !in.Has(it.At) {
			return
		}
		amount := verdict.TotalOf(it, s.Facts.Formula).Numbers(s.Facts.Formula)[0]
		attempted := !it.Attempted.IsZero() || it.Arrived() || it.State == machine.Uncertain
		mayRaise := amount.IsPositive() && attempted && !it.Refused && !surelyCounted(it.Cancel)
		surelyLowers := amount.IsNegative() && surelyCounted(it) && it.Cancel == nil
		if mayRaise || surelyLowers {
			sent = sent.Add(amount)
		}
	})
	return sent, err
}

// metersOf returns the ids of the meters whose totals since a time add up to that of a line's account.
func metersOf(ctx context.Context, c *scope.Config, s *store.Stored, since time.Time) (ids []string) {
	for _, m := range provider.KnownNamesakes(ctx, c.Records)[s.Meter] {
		if m.Formula == s.Facts.Formula && (m.Until.IsZero() || m.Until.After(since.Add(-time.Hour))) {
			ids = append(ids, m.ID)
		}
	}
	if ids == nil {
		return []string{s.Facts.Line.MeterID}
	}
	return ids
}
