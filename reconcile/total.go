package reconcile

import (
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// total adds up the events of a bucket, for every formula that a meter can have.
type total struct {
	events    int64 // without cancelled ones
	sum       decimal.Decimal
	last      []moment // all values of the latest second: which one is the last is unknown
	cancelled []moment // cancelled usage
}

// moment is a value and the second in which it happened.
type moment struct {
	at    int64
	value decimal.Decimal
}

func (t *total) add(u Usage) {
	t.events++
	t.sum = t.sum.Add(u.Value)
	t.keepLast(moment{u.At.Unix(), u.Value})
}

func (t *total) subtract(u Usage) {
	t.events--
	t.sum = t.sum.Sub(u.Value)
	t.cancelled = append(t.cancelled, moment{u.At.Unix(), u.Value})
}

// empty reports whether nothing was ever added.
func (t total) empty() bool { return t.events == 0 && t.sum.IsZero() && len(t.last) == 0 }

func (t *total) plus(o total) {
	t.events += o.events
	t.sum = t.sum.Add(o.sum)
	for _, m := range o.last {
		t.keepLast(m)
	}
	t.cancelled = append(t.cancelled, o.cancelled...)
}

func (t *total) keepLast(m moment) {
	switch {
	case len(t.last) == 0 || m.at > t.last[0].at:
		t.last = []moment{m}
	case m.at == t.last[0].at && !slices.ContainsFunc(t.last, func(k moment) bool { return k.value.Equal(m.value) }):
		t.last = append(t.last, m)
	}
}

// numbers returns the possible results of the formula. For last there may be several, one for each value of the latest
// second, or none: the latest event was cancelled, and the one before is forgotten.
func (t *total) numbers(f Formula) []decimal.Decimal {
	switch f {
	case Count:
		return []decimal.Decimal{decimal.NewFromInt(t.events)}
	case Last:
		if t.events == 0 {
			return []decimal.Decimal{decimal.Zero}
		}
		var out []decimal.Decimal
		for _, m := range t.last {
			if !slices.ContainsFunc(t.cancelled, func(k moment) bool { return k.at == m.at && k.value.Equal(m.value) }) {
				out = append(out, m.value)
			}
		}
		return out
	}
	return []decimal.Decimal{t.sum}
}

// latest returns the latest second and its value as text; of several values, the one that equals found. Both are nil if
// there is no event, or if it was cancelled.
func (t *total) latest(found decimal.Decimal) (at *time.Time, value *string) {
	numbers := t.numbers(Last)
	if len(t.last) == 0 || len(numbers) == 0 {
		return nil, nil
	}
	second, text := time.Unix(t.last[0].at, 0).UTC(), nearest(numbers, found).String()
	return &second, &text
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
