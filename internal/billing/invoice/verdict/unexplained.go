package verdict

import (
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Some lines may differ from their period's usage on purpose: an invoice item, one that follows threshold invoices, and
// one that shares its meter with another line. They aren't compared. But if such a line is wrong even with all that
// the other lines bill, a person must hear of it. Nothing is carried, since weir can't be sure of the amount.

// ListUnexplained gives those lines a cause.
func (s *Sheet) ListUnexplained(ask AskTerms) {
	for _, t := range s.Tallies {
		if !t.mayBeWrong() {
			continue
		}
		twins := s.without(func(other *Tally) bool { return !slices.Contains(t.sharedWith, other.Key()) })
		var beside []decimal.Decimal
		for _, other := range twins {
			beside = append(beside, other.Quantity)
		}
		excess := t.unexplained(beside, s.writeOffUpTo[t.Meter])
		if excess.IsZero() || excess.IsNegative() && !t.answersFor(twins) || t.mayBeFree(ask) {
			continue
		}
		if !t.Total { // mayBeFree has read the threshold invoices
			excess = t.unexplained(append(beside, t.Facts.Terms.Earlier...), s.writeOffUpTo[t.Meter])
		}
		if !excess.IsZero() {
			t.Causes = []Cause{{Code: unexplained, Quantity: excess, Possible: true, Why: meanings[unexplained]}}
			t.Facts.Twins = slices.Sorted(slices.Values(t.sharedWith))
		}
	}
}

// mayBeWrong reports whether the line differs from items that are all its usage. An invoice item of one unit is probably
// a plain amount. A line without an item of this lane is for the other lanes to judge, which know what they have settled.
func (t *Tally) mayBeWrong() bool {
	plainAmount := t.Doubt != "" && t.Quantity.Equal(decimal.NewFromInt(1))
	return t.inconclusive && len(t.cells) > 0 && !t.onlyOfOthers && t.reported == nil && !plainAmount
}

// answersFor reports whether the line's quantity and those of its twins add up, and no twin lists the same usage.
// A line of another subscription may be invoiced later.
func (t *Tally) answersFor(twins []*Tally) bool {
	return !slices.ContainsFunc(twins, func(other *Tally) bool {
		addsUp := other.Subscription == t.Subscription && t.formula != ledger.Last && max(t.DivideBy, other.DivideBy) <= 1
		isLonger := other.End.Sub(other.Start) > t.End.Sub(t.Start)
		return !addsUp || other.Flawed() || other.mayBeWrong() && isLonger
	})
}

// unexplained returns what the line has too much, or what it lacks although other lines bill some quantities. Usage that
// is known to have missed it doesn't count if it is a remainder within the limit for write-offs.
func (t *Tally) unexplained(beside []decimal.Decimal, limit decimal.Decimal) decimal.Decimal {
	r := read(t)
	sure, _ := t.choices()
	missed := r.value(nil).Sub(r.value(sure))
	line := settle.Invoiced{End: t.End, Quantity: decimal.Sum(t.Quantity, beside...)}
	if !settle.IsRemainder(missed, t.Facts.Missed.Start, line) {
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
