package invoice

import (
	"context"
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

// Some lines may differ from their period's usage on purpose: an invoice item, one that follows threshold invoices, and
// one that shares its meter with another line. They aren't compared. But if such a line is wrong even with all that
// the other lines bill, a person must hear of it. Nothing is carried, since weir can't be sure of the amount.

// listUnexplained gives those lines a cause.
func (c *comparison) listUnexplained(ctx context.Context) error {
	if _, lists := c.Provider.(updateFeed); !lists { // Metronome's filters leave usage out on purpose
		return nil
	}
	for _, t := range c.tallies {
		if !t.mayBeWrong() {
			continue
		}
		twins := c.without(func(other *tally) bool { return !slices.Contains(t.sharedWith, other.key()) })
		var beside []decimal.Decimal
		for _, other := range twins {
			beside = append(beside, other.Quantity)
		}
		excess := t.unexplained(beside, c.WriteOffUpTo[t.Meter])
		if excess.IsZero() || excess.IsNegative() && !t.answersFor(twins) || c.mayBeFree(ctx, t) {
			continue
		}
		if !t.Total { // mayBeFree has read the threshold invoices
			excess = t.unexplained(append(beside, t.facts.Terms.Earlier...), c.WriteOffUpTo[t.Meter])
		}
		if !excess.IsZero() {
			t.Causes = []Cause{{Code: unexplained, Quantity: excess, Possible: true, Why: meanings[unexplained]}}
			t.facts.Twins = slices.Sorted(slices.Values(t.sharedWith))
		}
	}
	return nil
}

// mayBeWrong reports whether the line differs from items that are all its usage. An invoice item of one unit is probably
// a plain amount.
func (t *tally) mayBeWrong() bool {
	plainAmount := t.Doubt != "" && t.Quantity.Equal(decimal.NewFromInt(1))
	return t.inconclusive && len(t.cells) > 0 && t.reported == nil && !plainAmount
}

// answersFor reports whether the line's quantity and those of its twins add up, and no twin lists the same usage.
// A line of another subscription may be invoiced later.
func (t *tally) answersFor(twins []*tally) bool {
	return !slices.ContainsFunc(twins, func(other *tally) bool {
		addsUp := other.Subscription == t.Subscription && t.formula != reconcile.Last && max(t.DivideBy, other.DivideBy) <= 1
		isLonger := other.End.Sub(other.Start) > t.End.Sub(t.Start)
		return !addsUp || other.flawed() || other.mayBeWrong() && isLonger
	})
}

// unexplained returns what the line has too much, or what it lacks although other lines bill some quantities. Usage that
// is known to have missed it doesn't count if it is a remainder within the limit for write-offs.
func (t *tally) unexplained(beside []decimal.Decimal, limit decimal.Decimal) decimal.Decimal {
	r := read(t)
	sure, _ := t.choices()
	missed := r.value(nil).Sub(r.value(sure))
	line := settle.Invoiced{Span: settle.Span{End: t.End}, Quantity: decimal.Sum(t.Quantity, beside...)}
	if !settle.IsRemainder(missed, t.facts.Missed.Start, line) {
		limit = decimal.Zero
	}
	causes, _ := r.explain()
	var excess decimal.Decimal
	for _, c := range causes {
		if c.Code == MoreAtProvider {
			return c.Quantity
		}
		if c.Code == LessAtProvider {
			excess = c.Quantity
		}
	}
	lacks := decimal.Sum(excess, beside...).Neg()
	var hidden decimal.Decimal // each line may have lost a fraction
	if t.fractions || r.divided {
		hidden = decimal.NewFromInt(int64(len(beside) + 1))
	}
	if lacks.GreaterThan(hidden) || lacks.Add(missed).GreaterThan(hidden.Add(limit)) {
		return lacks.Add(missed).Neg()
	}
	return decimal.Zero
}
