package reconcile

import (
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
)

// latest returns the latest second and its value as text; of several values, the one that equals found. Both are nil if
// there is no event, or if it was cancelled.
func latest(t ledger.Total, found decimal.Decimal) (at *time.Time, value *string) {
	numbers := t.Numbers(Last)
	if len(t.Latest) == 0 || len(numbers) == 0 {
		return nil, nil
	}
	return &t.Latest[0].At, new(nearest(numbers, found).String())
}

// nearest returns the number that equals found, or the first.
func nearest(numbers []decimal.Decimal, found decimal.Decimal) decimal.Decimal {
	for _, n := range numbers {
		if same(n, found) {
			return n
		}
	}
	return numbers[0]
}

// digits is how many significant digits a provider's floating-point number gets right.
const digits = 15

// same reports whether a and b agree in their first 15 significant digits.
func same(a, b decimal.Decimal) bool {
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
