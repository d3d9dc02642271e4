package invoice

import (
	"cmp"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/reconcile"
)

// unproven says why only a person may carry usage.
var unproven = map[origin]string{
	unprorated: "its price was removed or changed without proration, which is how a seller waives usage",
	uninvoiced: "its subscription ended without invoicing it, which is how a seller waives usage",
	unexplained: "no event shows why it is on no line " +
		"(a relay must read Stripe's events within 30 days of the usage, with the permission event_read)",
	priceless: unshownPrice,
}

// debtOf returns the debt to which usage without a line belongs, without an amount.
func (a account) debtOf(u *unlinedUsage) debt {
	found := debt{Origin: unexplained}
	for i := range a.subscriptions {
		s := &a.subscriptions[i]
		if !s.lasts(u.At) {
			continue
		}
		if d := a.debtTo(s, u); d.Origin != unexplained {
			if found.Origin != unexplained { // it is no one subscription's
				return debt{Origin: max(found.Origin, d.Origin, unprorated)}
			}
			found = d
			found.Subscription = s.ID
			found.Meter = u.meter.ID
		}
	}
	return found
}

func (a account) debtTo(s *Subscription, u *unlinedUsage) debt {
	switch {
	case !s.dated() && u.pricing == priceLikely: // it came after an invoice that leaves out empty lines
		return debt{Origin: overlooked}
	case !s.dated(), u.pricing == priceRemoved:
		return debt{Origin: priceless}
	case !a.prices.knowsTerms(s.ID, u.At):
		return debt{Origin: unexplained}
	}
	term, ended := a.prices.termAt(s.ID, u.meter.ID, u.At)
	lastPeriod := slices.ContainsFunc(s.Items, func(it SubscriptionItem) bool {
		return it.MeterID == u.meter.ID && !s.Ended.IsZero() && !u.At.Before(it.Period.Start.Truncate(time.Minute))
	})
	invoiced := slices.ContainsFunc(a.lines, func(r *Result) bool { return s.has(&r.Line) && r.covers().End.After(u.At) })
	switch {
	case !ended && lastPeriod:
		return debt{Origin: uninvoiced}
	case !ended, u.At.Before(term.Start):
		return debt{Origin: unexplained}
	case s.KeepsRemoved, term.Next == "":
		return debt{Term: term, Origin: unprorated}
	case lastPeriod && !invoiced:
		return debt{Term: term, Origin: uninvoiced}
	case u.pricing != priceShown:
		return debt{Term: term, Origin: priceless}
	}
	threshold := slices.ContainsFunc(a.lines, func(r *Result) bool { // has billed the term's first tiers
		return r.Interim && r.Price == term.Price && Span{Start: term.Start, End: term.End}.has(r.End)
	})
	u.itemized = u.itemized || threshold || a.hasBareItem(s, u.At)
	dropped := debt{Term: term, Origin: overlooked}
	for _, r := range a.lines {
		if r.Meter == u.Meter && s.has(&r.Line) && !r.Interim && (Span{r.InvoiceStart, r.covers().End}).has(u.At) {
			dropped.Beside = dropped.Beside.Add(r.Quantity)
		}
	}
	return dropped
}

// owe adds an accepted item to its debt. Of levels, only the latest is owed.
func (g *gap) owe(it *ledger.Entry, d debt) {
	all := &g.facts.Debts
	if g.facts.Formula == reconcile.Last {
		if it.At.Before(g.End.Add(-time.Minute)) {
			return
		}
		*all = nil
	}
	i, known := slices.BinarySearchFunc(*all, d, func(a, b debt) int {
		return cmp.Or(cmp.Compare(a.Origin, b.Origin), cmp.Compare(a.key(), b.key()))
	})
	if !known {
		*all = slices.Insert(*all, i, d)
	}
	owed := &(*all)[i]
	if owed.Price == "" {
		span := Span{Start: owed.Start, End: owed.End}.including(it.At)
		owed.Start = span.Start
		owed.End = span.End
	}
	owed.Amount = owed.Amount.Add(unitsOf(it, g.facts.Formula))
}

// debts returns the undecided debts that make up a part of Open, the surest first. They may add up to less: a decision
// that names no debt, as those of other databases don't, counts against each.
func (s *Stored) debts(amount decimal.Decimal) (open []debt) {
	unnamed := s.Carried.Add(s.WrittenOff)
	if s.Invoice != "" {
		span := cmp.Or(s.facts.Missed, Span{Start: s.Start, End: s.End})
		term := settle.Term{
			Subscription: s.Subscription, Meter: s.facts.Line.MeterID, Price: s.Price, Start: span.Start, End: span.End,
		}
		return []debt{{Term: term, Amount: amount, decided: unnamed}}
	}
	named := map[string]decimal.Decimal{}
	for _, d := range s.facts.Debts {
		for _, made := range s.decisions {
			named[d.key()] = named[d.key()].Add(made.Debts[d.key()])
		}
		unnamed = unnamed.Sub(named[d.key()])
	}
	earlier := map[int64]decimal.Decimal{} // by period
	for _, d := range s.facts.Debts {
		if period := d.PeriodEnd.Unix(); d.Origin == overlooked && d.Price != "" {
			d.Beside = d.Beside.Add(earlier[period])
			earlier[period] = earlier[period].Add(d.Amount)
		}
		part := d.Amount.Sub(named[d.key()]).Sub(unnamed)
		if part.Sign()*amount.Sign() <= 0 {
			continue
		}
		if part.Abs().GreaterThan(amount.Abs()) {
			part = amount
		}
		d.decided = d.Amount.Sub(part)
		d.Amount = part
		open = append(open, d)
		amount = amount.Sub(part)
	}
	return open
}
