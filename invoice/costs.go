package invoice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// priceReader is a Feed that tells what usage costs. Without one, only a person carries usage.
type priceReader interface {
	// OwnLine returns the line that has billed a term, or would have.
	OwnLine(ctx context.Context, l *Line, t settle.Term, b *Budget) (settle.Line, error)
	// OpenLine returns the line that bills usage at t.End. If it can't tell the quantity, it sets t.Price.
	OpenLine(ctx context.Context, customer string, t *settle.Term, b *Budget) (settle.Line, error)
}

func (p *planner) prices() (priceReader, error) {
	var provider Provider = p.feed
	if v, visits := p.feed.(*visitor); visits {
		provider = v.Accounts
	}
	if reader, tells := provider.(priceReader); tells {
		return reader, nil
	}
	return nil, fmt.Errorf("%w: it doesn't read this provider's prices", settle.ErrUnclear)
}

// unreadable reports whether asking for a price again would fail again.
func unreadable(err error) bool {
	return errors.Is(err, settle.ErrUnclear) || errors.Is(err, ErrPermission)
}

// ownLine returns the line on top of which a debt would have been billed.
func (p *planner) ownLine(ctx context.Context, s *Stored, d debt) (own settle.Line, err error) {
	earlier, ended := p.progress.Prices.termAt(d.Subscription, d.Meter, d.Start.Add(time.Minute))
	repriced := s.Invoice != "" && ended && earlier.End.Before(s.End) && earlier.Price != s.Price
	if repriced || d.Subscription == "" || d.Origin >= unexplained || s.facts.Divided {
		return own, fmt.Errorf("%w: the provider doesn't show its price", settle.ErrUnclear)
	}
	reader, err := p.prices()
	if err != nil {
		return own, err
	}
	own, err = reader.OwnLine(ctx, (*Line)(&s.facts.Line), d.Term, p.budget)
	own.Decided = d.decided
	// Tiers begin again with each price. The customer doesn't pay for a period's dear ones twice.
	onTop := own
	onTop.Quantity = own.Quantity.Add(d.Beside)
	if len(own.Tiers) > 1 && d.Amount.IsPositive() && onTop.Adds(d.Amount).LessThan(own.Adds(d.Amount)) {
		return onTop, err
	}
	return own, err
}

// openLine returns the line that would bill a line's usage now.
func (p *planner) openLine(ctx context.Context, s *Stored) (open settle.Line, err error) {
	reader, err := p.prices()
	if err != nil {
		return open, err
	}
	term := p.open.term
	open, err = reader.OpenLine(ctx, s.Customer, &term, p.budget)
	if err != nil || len(open.Tiers) == 1 && open.Allowance.IsZero() || term.Price == "" {
		return open, err
	}
	if err := p.follow(ctx); err != nil {
		return open, err
	}
	since := p.progress.Prices.pricedSince(term, s.Price)
	_, err = p.eachEntry(ctx, since, ledger.OfCustomers(s.names()), func(it *ledger.Entry) {
		within := it.Kind == ledger.Used && it.Meter == s.Meter && Span{Start: since, End: term.PeriodEnd}.has(it.At)
		if within && (it.Arrived() && it.Cancel == nil || it.Value.IsNegative()) {
			open.Quantity = open.Quantity.Add(unitsOf(it, s.facts.Formula))
		}
	})
	return open, err
}

// covered says that the customer might not have paid for more usage on its own line, or is "".
func covered(own, open settle.Line) string {
	if own.Balance == "" || own.Balance == open.Balance {
		return ""
	}
	return "in its own period it might have been covered by " + own.Balance
}

// bound reduces the policy's plan to what is free, and to what fits an open line, if it isn't nil. It says what becomes
// of the rest.
func (p *planner) bound(ctx context.Context, plan *Settlement, open *settle.Line) (rest verdict, err error) {
	debts := plan.line.debts(plan.Amount)
	plan.Amount = decimal.Zero
	plan.debts = &map[string]decimal.Decimal{}
	for _, d := range debts {
		target := open
		if d.Origin != overlooked && d.Amount.IsPositive() {
			target = nil
		}
		own, err := p.ownLine(ctx, plan.line, d)
		if err != nil && !unreadable(err) {
			return rest, err
		}
		var split settle.Split
		if err == nil {
			split = settle.Bound(d.Amount, own, target)
		}
		plan.free = plan.free.Add(split.Free)
		(*plan.debts)[d.key()] = split.Free.Add(split.Fits)
		if !split.Fits.IsZero() {
			plan.Amount = plan.Amount.Add(split.Fits)
			plan.OwnCost = Cost{Amount: plan.OwnCost.Amount.Add(own.Adds((*plan.debts)[d.key()])), Currency: own.Currency}
			plan.NewCost = Cost{Amount: open.AddsAtMost(plan.Amount), Currency: open.Currency}
			open.Quantity = open.Quantity.Add(decimal.Min(split.Fits, decimal.Zero))
		}
		switch {
		case split.Free.Add(split.Fits).Equal(d.Amount):
		case target == nil:
			rest = rest.or(toWriteOff, unproven[d.Origin])
		case err != nil:
			rest = rest.or(unpricedGoes(err), err.Error())
		default:
			dearer := fmt.Sprintf("it would have cost %s in its own period, and may cost %s now",
				Cost{Amount: own.Adds(d.Amount), Currency: own.Currency},
				Cost{Amount: open.AddsAtMost(d.Amount.Sub(split.Free)), Currency: open.Currency})
			rest = rest.or(toLastDay, cmp.Or(covered(own, *open), dearer))
		}
	}
	return rest, nil
}

// unpricedGoes returns what becomes of usage whose price is unreadable. A permission can be granted.
func unpricedGoes(err error) next {
	if errors.Is(err, ErrPermission) {
		return toPerson
	}
	return toWriteOff
}
