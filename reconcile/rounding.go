package reconcile

import (
	"slices"

	"github.com/shopspring/decimal"
)

// A provider adds up doubles, in an unknown order. Whole numbers add up exactly, but each fraction may move the sum by
// 2⁻⁵³ of its size.

var roundoff = decimal.New(112, -18)

// blur returns how far the sum of so many events may be off, if their absolute values add up to size.
func blur(events int64, size decimal.Decimal) decimal.Decimal {
	return size.Mul(decimal.NewFromInt(events + 1)).Mul(roundoff)
}

// sharpen returns the only one of some exact sums that found may stand for, or else found.
func sharpen(found, blur decimal.Decimal, sums ...decimal.Decimal) decimal.Decimal {
	near := slices.DeleteFunc(sums, func(sum decimal.Decimal) bool { return sum.Sub(found).Abs().GreaterThan(blur) })
	near = slices.CompactFunc(near, decimal.Decimal.Equal)
	if len(near) != 1 || found.IsInteger() && near[0].IsInteger() {
		return found
	}
	return near[0]
}

// roughly is same for sums of an unknown number of events, such as another job's.
func roughly(exact, found decimal.Decimal) bool {
	const events = 100_000
	return same(exact, sharpen(found, blur(events, found.Abs()), exact))
}

// blur returns how far the provider's sum of the bucket may be off.
func (b *bucket) blur(formula Formula, found decimal.Decimal) decimal.Decimal {
	values := []decimal.Decimal{b.confirmed.Sum, b.aliased}
	for _, s := range b.shares {
		values = append(values, s.Value)
	}
	for _, d := range b.doubts {
		values = append(values, d.Value)
	}
	whole := found.IsInteger()
	size := decimal.Zero
	for _, v := range values {
		whole = whole && v.IsInteger()
		size = size.Add(v.Abs())
	}
	if whole || formula != Sum {
		return decimal.Zero
	}
	return blur(b.confirmed.Events+b.aliasedEvents+int64(len(b.shares)+len(b.doubts)), size)
}

// sharpen returns the exact sum of the accepted items and some uncertain ones that found stands for, or else found.
func (b *bucket) sharpen(formula Formula, found decimal.Decimal) decimal.Decimal {
	off := b.blur(formula, found)
	if off.IsZero() {
		return found
	}
	sums := []decimal.Decimal{b.expected().Sum}
	for _, d := range b.doubts {
		from := sums
		if len(b.doubts) > maxDoubts { // only none and all are recognised
			from = sums[len(sums)-1:]
		}
		for _, sum := range from {
			sums = append(sums, sum.Add(d.Value))
		}
	}
	return sharpen(found, off, sums...)
}

// withoutHidden returns the bucket without the items that are so small that rounding could hide their loss.
func (b *bucket) withoutHidden() *bucket {
	off := b.blur(b.formula, b.found)
	rest := *b
	rest.shares = slices.DeleteFunc(slices.Clone(b.shares), func(s share) bool {
		return !s.Value.IsZero() && s.Value.Abs().LessThan(off)
	})
	return &rest
}
