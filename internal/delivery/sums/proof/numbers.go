package proof

import (
	"slices"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// digits is how many significant digits a provider's floating-point number gets right.
const digits = 15

// Same reports whether a and b agree in their first 15 significant digits.
func Same(a, b decimal.Decimal) bool {
	difference := a.Sub(b).Abs()
	if difference.IsZero() {
		return true
	}
	// The magnitude of 123.4 is 3: NumDigits and Exponent are 4 and -1.
	magnitude := max(size(a), size(b))
	return difference.Mul(decimal.NewFromInt(2)).LessThanOrEqual(decimal.New(1, magnitude-digits))
}

func size(d decimal.Decimal) int32 {
	if d.IsZero() {
		return -1 << 20
	}
	return int32(d.NumDigits()) + d.Exponent()
}

// Nearest returns the number that equals found, or the first.
func Nearest(numbers []decimal.Decimal, found decimal.Decimal) decimal.Decimal {
	for _, n := range numbers {
		if Same(n, found) {
			return n
		}
	}
	return numbers[0]
}

// Shows reports whether a meter with a formula may show a number for a total.
func Shows(t ledger.Total, f ledger.Formula, number decimal.Decimal) bool {
	return slices.ContainsFunc(t.Numbers(f), func(n decimal.Decimal) bool { return Same(n, number) })
}

// Weight returns what an item with a value adds to a meter's number.
func Weight(value decimal.Decimal, formula ledger.Formula) decimal.Decimal {
	if formula == ledger.Count {
		return decimal.NewFromInt(1)
	}
	return value
}

// A provider adds up doubles, in an unknown order. Whole numbers add up exactly, but each fraction may move the sum by
// 2⁻⁵³ of its size.

var roundoff = decimal.New(112, -18)

// Blur returns how far the sum of so many events may be off, if their absolute values add up to size.
func Blur(events int64, size decimal.Decimal) decimal.Decimal {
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

// Roughly is Same for sums of an unknown number of events, such as another job's.
func Roughly(exact, found decimal.Decimal) bool {
	const events = 100_000
	return Same(exact, sharpen(found, Blur(events, found.Abs()), exact))
}
