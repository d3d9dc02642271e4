package settle

import (
	"slices"

	"github.com/shopspring/decimal"
)

// A carry is an ordinary item, so it can land in a gap. Usage then shares that gap's fate. A credit is owed whatever
// becomes of the gap.

// carryIn notes an item that has carried a debt to a gap, or has taken that back. Usage that was too old to send is
// its own period's.
func (s *Survey) carryIn(g *Gap, u Usage) {
	own := func(from Gap) bool {
		return from.Name == u.From && from.Cause == Expired && from.Used.End.After(g.Period)
	}
	if u.From == "" || slices.ContainsFunc(s.Recorded, own) {
		return
	}
	g.carried[u.From] = g.carried[u.From].Add(u.Amount)
	g.CarriedIn = g.CarriedIn.Add(u.Amount)
}

// credits returns the part of CarriedIn that the customer is owed. No carry from another debt offsets it.
func (g *Gap) credits() (sum decimal.Decimal) {
	for _, amount := range g.carried {
		sum = sum.Add(decimal.Min(amount, decimal.Zero))
	}
	return sum
}

// separateCredits moves the credits out of each gap that may be waived, into a gap of their own.
func (s *Survey) separateCredits() {
	for _, g := range s.Gaps {
		credits := g.credits()
		if credits.IsZero() || g.Cause.Rule().Effect != Bars {
			continue
		}
		g.Total = g.Total.Sub(credits)
		g.CarriedIn = g.CarriedIn.Sub(credits)
		g.carried = nil
		place := Place{Term: g.Term, Cause: Credit, Closes: g.Closes}
		s.Gaps = append(s.Gaps, &Gap{Place: place, Name: string(Credit) + "/" + g.Name, Used: g.Used, Total: credits, Of: g})
	}
}
