package explain

import (
	"cmp"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// compared reports whether the comparison has stored what it expects of the line.
func (l *line) compared() bool { return l.Expected.Valid }

// comparedBefore reports whether a first attempt, if there was one, came after the line's result was stored.
func (l *line) comparedBefore(attempt *time.Time) bool {
	return attempt != nil && !attempt.Before(l.ComparedAt)
}

// equalWith reports whether the comparison has found the line equal, and knew of a first attempt.
func (l *line) equalWith(attempt *time.Time) bool {
	return l.Status == verdict.Equal && !l.comparedBefore(attempt)
}

// parts returns the causes of the line's difference, each with its part of it. What the certain ones leave goes to
// the possible ones, first to those of unaccepted items. Possible causes of -5 and -100 divide -50 into -5 and -45.
func (l *line) parts() []verdict.Cause {
	if l.Status != verdict.Differs {
		return nil
	}
	var parts, possible []verdict.Cause
	rest := l.Quantity.Sub(l.Expected.Decimal)
	for _, c := range l.Causes {
		switch {
		case c.Code == verdict.Swallowed: // the expected quantity leaves it out too
		case c.Possible:
			possible = append(possible, c)
		default:
			parts = append(parts, c)
			rest = rest.Sub(c.Quantity)
		}
	}
	slices.SortStableFunc(possible, func(a, b verdict.Cause) int {
		return cmp.Compare(showings[b.Code].place, showings[a.Code].place)
	})
	for i, c := range possible {
		if l.Facts.Formula == "last" || i == len(possible)-1 { // a line has one level, so one cause
			c.Quantity = rest
		} else {
			c.Quantity = settle.Common(c.Quantity, rest)
		}
		parts = append(parts, c)
		rest = rest.Sub(c.Quantity)
	}
	return parts
}

// unaccepted returns what the line certainly lacks of usage that wasn't accepted when it was compared.
func (l *line) unaccepted() (lacks reach) {
	for _, c := range l.Causes {
		if !c.Possible && showings[c.Code].place == beforeSent {
			lacks.add(c.Quantity)
		}
	}
	return lacks
}

// quantityFor returns what the line would show for some usage, as the comparison has read it.
func (l *line) quantityFor(usage decimal.Decimal) decimal.Decimal {
	switch f := l.Facts; {
	case usage.IsNegative() && l.Quantity.IsZero():
		return decimal.Zero
	case f.Divided && f.Line.DivideBy > 1:
		return settle.Packs(usage, decimal.NewFromInt(f.Line.DivideBy), f.Line.RoundUp)
	}
	return usage
}

// mayRoundAway reports whether a difference is too small for the line to show.
func (l *line) mayRoundAway(difference decimal.Decimal) bool {
	f := l.Facts.Line
	truncated := f.Truncated && difference.IsNegative() && difference.GreaterThan(decimal.NewFromInt(-1))
	rounded := difference.LessThan(f.Less) && difference.Neg().LessThan(f.More)
	return difference.Abs().LessThan(crumbs) || truncated || rounded
}

// reach is the least and the most that a part of some quantities can add up to.
type reach struct{ least, most decimal.Decimal }

func (r *reach) add(quantity decimal.Decimal) {
	if quantity.IsNegative() {
		r.least = r.least.Add(quantity)
	} else {
		r.most = r.most.Add(quantity)
	}
}

func (r reach) has(amount decimal.Decimal) bool {
	return !amount.LessThan(r.least) && !amount.GreaterThan(r.most)
}

func (r reach) isEmpty() bool { return r.least.Equal(r.most) }
