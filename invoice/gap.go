package invoice

import (
	"fmt"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// gap is a customer's usage of a meter between two lines, which has the same reason for being on neither.
type gap struct {
	Result
	all      cell
	accepted [priceAbsent + 1]struct { // by pricing
		cell
		items Cause
	}
}

func (g *gap) add(it *item, u reconcile.Usage, p pricing) {
	minute := u.At.Truncate(time.Minute)
	if g.Start.IsZero() || minute.Before(g.Start) {
		g.Start = minute
	}
	if !minute.Before(g.End) {
		g.End = minute.Add(time.Minute)
	}
	g.all.add(it.rank(), u)
	if it.accepted != nil && it.state != machine.Rejected {
		if g.facts.Formula == reconcile.Last { // levels don't add up, and are never carried
			p = priceShown
		}
		g.accepted[p].add(it.rank(), u)
		g.accepted[p].items.add(it)
		g.offer(it)
	}
}

// judge sets the result. It returns false if the usage adds up to nothing.
func (g *gap) judge() bool {
	value := func(c *cell) decimal.Decimal {
		switch g.facts.Formula {
		case reconcile.Count:
			return decimal.NewFromInt(c.events)
		case reconcile.Last:
			return c.level
		}
		return c.sum
	}
	all := value(&g.all)
	g.facts.Line, g.Status = lineFacts(g.Line), NotCompared
	if g.Why != "" {
		g.Why = fmt.Sprintf("%s of usage is on no line: %s", all, g.Why)
		return !all.IsZero()
	}
	g.Status, g.Expected, g.Difference = Differs, decimal.NewNullDecimal(all), decimal.NewNullDecimal(all.Neg())
	var accepted decimal.Decimal
	for p := range priceAbsent {
		amount := value(&g.accepted[p].cell)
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
	if !all.Equal(accepted) {
		g.Causes = append(g.Causes, Cause{Code: Unsent, Quantity: accepted.Sub(all), Why: "on no line, and not accepted either"})
	}
	return !all.IsZero()
}
