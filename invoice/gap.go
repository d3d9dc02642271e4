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
	all, accepted cell
	items         Cause
}

func (g *gap) add(it *item, u reconcile.Usage) {
	minute := u.At.Truncate(time.Minute)
	if g.Start.IsZero() || minute.Before(g.Start) {
		g.Start = minute
	}
	if !minute.Before(g.End) {
		g.End = minute.Add(time.Minute)
	}
	g.all.add(it.rank(), u)
	if it.accepted != nil && it.state != machine.Rejected {
		g.accepted.add(it.rank(), u)
		g.offer(it)
		g.items.add(it)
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
	all, accepted := value(&g.all), value(&g.accepted)
	g.facts.Line, g.Status = lineFacts(g.Line), NotCompared
	if g.Why != "" {
		g.Why = fmt.Sprintf("%s of usage is on no line: %s", all, g.Why)
		return !all.IsZero()
	}
	g.Status, g.Expected, g.Difference = Differs, decimal.NewNullDecimal(all), decimal.NewNullDecimal(all.Neg())
	if !accepted.IsZero() {
		g.Causes = []Cause{{Code: NoLine, Quantity: accepted.Neg(), Items: g.items.Items, Examples: g.items.Examples, Databases: g.items.Databases, Why: meanings[NoLine]}}
	}
	if !all.Equal(accepted) {
		g.Causes = append(g.Causes, Cause{Code: Unsent, Quantity: accepted.Sub(all), Why: "on no line, and not accepted either"})
	}
	return !all.IsZero()
}
