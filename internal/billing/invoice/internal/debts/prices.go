package debts

import (
	"context"
	"errors"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// quoteOf takes the result of reading a line. An error that would recur isn't returned, but noted in the quote.
func quoteOf(line settle.Line, err error) (settle.Quote, error) {
	switch {
	case errors.Is(err, feeds.ErrPermission):
		return settle.Quote{Unknown: err.Error(), Denied: true}, nil
	case errors.Is(err, settle.ErrUnclear):
		return settle.Quote{Unknown: err.Error()}, nil
	}
	return settle.Quote{Line: line}, err
}

// ownLine returns the line that would have billed a debt.
func (p *Planner) ownLine(ctx context.Context, s *store.Stored, d *settle.Debt) (settle.Quote, error) {
	if !d.Cause.Rule().Priced || d.Subscription == "" || s.Facts.Divided || s.Facts.Repriced {
		return settle.Quote{Unknown: settle.ErrUnclear.Error() + ": the provider doesn't show its price"}, nil
	}
	return quoteOf(p.Provider.OwnLine(ctx, (*feeds.Line)(&s.Facts.Line), d.Term, p.Budget))
}

// openLine returns the line that would bill a line's usage now.
func (p *Planner) openLine(ctx context.Context, s *store.Stored, meant settle.Meant) (*settle.Opening, error) {
	open, err := p.Opening(ctx, verdict.Account{Customer: s.Customer, Meter: s.Meter}, meant)
	if err != nil {
		return nil, err
	}
	for _, line := range open.Lines() {
		if err := p.quoteOpen(ctx, s, line); err != nil {
			return nil, err
		}
	}
	return &open, nil
}

// quoteOpen gives an open line of a line's account its price, and the quantity that it has reached.
func (p *Planner) quoteOpen(ctx context.Context, s *store.Stored, open *settle.Opening) (err error) {
	if open.Obstacle.Refuses {
		return nil
	}
	term := open.Term
	term.Price = ""
	open.Quote, err = quoteOf(p.Provider.OpenLine(ctx, s.Customer, &term, p.Budget))
	if err != nil {
		return err
	}
	line := &open.Quote.Line
	quantityMatters := len(line.Tiers) > 1 || !line.Allowance.IsZero()
	providerShowsQuantity := term.Price == ""
	startKnown := term.Price == open.Price // otherwise no event has told of the price yet
	if !quantityMatters || providerShowsQuantity || !startKnown {
		return nil
	}
	// The line will bill at least what has arrived, with all corrections and carries that are under way.
	_, err = p.EachEntry(ctx, open.Start, ledger.OfCustomers(s.Names()), func(it *ledger.Entry) {
		within := it.Customer == s.Customer && it.Meter == s.Meter && feeds.Span{Start: open.Start, End: open.Closes}.Has(it.At)
		if within && (it.Arrived() && it.Cancel == nil || it.Value.IsNegative() || it.SubjectKind == ledger.Carry) {
			line.Quantity = line.Quantity.Add(verdict.UnitsOf(it, s.Facts.Formula))
		}
	})
	return err
}
