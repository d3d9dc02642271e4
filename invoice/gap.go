package invoice

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/reconcile"
)

// gap is a customer's usage of a meter between two lines, which has the same reason for being on neither.
type gap struct {
	Result
	cause    Code // unless it is there on purpose
	unsent   bool // some of it may still be accepted
	all      ledger.Total
	accepted [priceAbsent + 1]struct { // by pricing
		ledger.Total
		items Cause
	}
}

func (g *gap) add(it *ledger.Entry, p pricing) {
	minute := it.At.Truncate(time.Minute)
	g.Start = ledger.Earlier(cmp.Or(g.Start, minute), minute)
	g.End = ledger.Later(g.End, minute.Add(time.Minute))
	g.all.Add(eventOf(it, g.facts.Formula))
	g.unsent = g.unsent || !it.GivenUp && !it.Arrived()
	if it.Arrived() {
		if g.facts.Formula == reconcile.Last { // levels don't add up, and are never carried
			p = priceShown
		}
		g.accepted[p].Add(eventOf(it, g.facts.Formula))
		g.accepted[p].items.add(it)
		if g.cause == NoLine && p < priceUnproven {
			g.accepted[p].items.shares.add(it, g.facts.Formula, 1)
			g.noteCarriedIn(it)
		}
		g.offer(it)
	}
}

// judge sets the result. It returns false if the usage adds up to nothing.
func (g *gap) judge() bool {
	all := g.all.Numbers(g.facts.Formula)[0]
	g.facts.Line, g.Status = lineFacts(g.Line), NotCompared
	if g.Why != "" {
		g.Why = fmt.Sprintf("%s of usage is on no line: %s", all, g.Why)
		return !all.IsZero()
	}
	g.Status, g.Expected, g.Difference = Differs, decimal.NewNullDecimal(all), decimal.NewNullDecimal(all.Neg())
	if g.cause != NoLine {
		g.Causes = []Cause{{Code: g.cause, Quantity: all.Neg(), Why: meanings[g.cause]}}
		return !all.IsZero()
	}
	var accepted decimal.Decimal
	for p := range priceAbsent {
		amount := g.accepted[p].Numbers(g.facts.Formula)[0]
		if amount.IsZero() {
			continue
		}
		cause := g.accepted[p].items
		cause.Code = NoLine
		cause.Quantity = amount.Neg()
		cause.Why = meanings[NoLine]
		if p >= priceUnproven {
			cause.Why = "on no line, and " + unowed[p]
			g.facts.Unowed = g.facts.Unowed.Add(amount)
		}
		if g.Causes == nil || p == priceLikely {
			g.facts.Pricing = p
		}
		g.Causes = append(g.Causes, cause)
		accepted = accepted.Add(amount)
	}
	switch rest := accepted.Sub(all); {
	case rest.IsZero():
	case g.unsent:
		g.Causes = append(g.Causes, Cause{Code: Unsent, Quantity: rest, Why: "on no line, and not accepted either"})
	default:
		g.Causes = append(g.Causes, Cause{Code: customerGone, Quantity: rest, Why: meanings[customerGone]})
	}
	return !all.IsZero()
}

// proves reports whether no coming invoice will bill a gap: the meter has a finalized line after it, or the gap's own
// period is over and invoiced without one, as after a change to a yearly price in classic mode.
func (a account) proves(g *gap, now time.Time) bool {
	later := func(it SubscriptionItem) bool {
		begins := it.Period.Start
		return it.MeterID == g.MeterID && !begins.Before(g.End) && now.Sub(begins) >= draftLag
	}
	for _, s := range a.subscriptions {
		drops := s.dated() && !s.KeepsRemoved && s.lasts(g.End) && s.Ended.IsZero()
		if drops && len(a.drafts) == 0 && slices.ContainsFunc(s.Items, later) {
			return true
		}
	}
	return slices.ContainsFunc(a.lines, func(r *Result) bool {
		return r.Meter == g.Meter && !r.Interim && !r.covers().End.Before(g.End)
	})
}
