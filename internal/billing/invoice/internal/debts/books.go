package debts

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Books is an account as package settle needs it, together with the stored lines that it was read from.
type Books struct {
	settle.Account
	Lines []store.Stored // for each of Account.Debts
}

// Read reads an account from the database, without a request to the provider.
func Read(ctx context.Context, c *scope.Config, saved *progress.Progress, of verdict.Account, now time.Time) (*Books, error) {
	lines, err := store.ListDebts(ctx, c.DB, c.Lane, saved.Mode, of)
	if err != nil {
		return nil, err
	}
	b := &Books{Lines: lines}
	b.EventsRead = saved.Events.Covered().End
	// Usage that no invoice bills is a debt. So an account only fails to balance if invoices bill more than its usage.
	b.Unbalanced = slices.ContainsFunc(lines, func(s store.Stored) bool { return s.Unsettled && s.HasCause(verdict.MoreAtProvider) })
	for i := range lines {
		s := &lines[i]
		s.Unbalanced = b.Unbalanced
		b.CountsEvents = s.Facts.Formula == ledger.Count

		d := s.Debt()
		d.LastDay = saved.Waits[s.ID].LastDay
		d.Findings.Final = !s.Unsettled && !s.Provisional
		d.Findings.EventsComing = saved.Events.Coming(s.End, now)
		d.Findings.EventsKnown = saved.Events.Covered().Has(s.Start)
		d.Findings.Unsent = s.HasCause(verdict.Unsent) && c.HasPolicy(s.Meter)
		if !d.Lined || s.Facts.Line.Void {
			d.Findings.BeforeUpgrade = saved.Predates(cmp.Or(d.Closes, now))
		}
		if s.Unsettled && s.HasCause(verdict.BilledTwice) {
			if d.Findings.BothMayBeMeant, err = asksAboutOverlap(ctx, c, of); err != nil {
				return nil, err
			}
		}
		b.Debts = append(b.Debts, d)
	}
	return b, nil
}

// asksAboutOverlap reports whether a person has yet to say if two prices of an account are meant.
func asksAboutOverlap(ctx context.Context, c *scope.Config, of verdict.Account) (bool, error) {
	states, err := periods.States(ctx, c.DB)
	return slices.ContainsFunc(states, func(s periods.State) bool { return s.Lane == c.Lane && s.Asks(of.Customer, of.Meter) }), err
}

// OpenFor returns the line that would bill a carry of a debt, or nil if the provider wasn't asked.
func (b *Books) OpenFor(debt int) *settle.Opening {
	if b.Open == nil {
		return nil
	}
	return b.Open.For(&b.Debts[debt])
}

// Partners returns some examined lines, and the others that must be examined with them since they may share a carry.
func (b *Books) Partners(some []*store.Stored) []*store.Stored {
	if len(b.Open.Others) == 0 {
		return some
	}
	var all []*store.Stored
	for i := range b.Lines {
		if s := &b.Lines[i]; s.Unsettled || s.Provisional || includes(some, s) {
			all = append(all, s)
		}
	}
	return all
}

func includes(lines []*store.Stored, s *store.Stored) bool {
	return slices.ContainsFunc(lines, func(other *store.Stored) bool { return other.ID == s.ID })
}
