package ledger

import (
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Formula is how a meter turns events into one number.
type Formula string

// The formulas that can be compared.
const (
	Sum   Formula = "sum"
	Count Formula = "count"
	Last  Formula = "last" // the value of the latest event
)

// Event is a value that a meter counts.
type Event struct {
	Value decimal.Decimal
	At    time.Time // zero if it can't be the last value
	Rank  int64     // of the events of one time, the highest is likeliest to be the last
}

func (e Event) equal(o Event) bool { return e.At.Equal(o.At) && e.Value.Equal(o.Value) }

// Total adds up events, for every formula. The zero value has none.
type Total struct {
	Events int64 // without cancelled ones
	Sum    decimal.Decimal
	Latest []Event // all values of the latest time, the likeliest first: which one is the last is unknown

	cancelled []Event
}

// Add adds an event.
func (t *Total) Add(e Event) { t.Plus(Total{Events: 1, Sum: e.Value, Latest: []Event{e}}) }

// Cancel takes an event back. It may be in another total that is added to this one.
func (t *Total) Cancel(e Event) { t.Plus(Total{Events: -1, Sum: e.Value.Neg(), cancelled: []Event{e}}) }

// Plus adds another total, and shares no memory with it.
func (t *Total) Plus(o Total) {
	t.Events += o.Events
	t.Sum = t.Sum.Add(o.Sum)
	t.cancelled = append(t.cancelled, o.cancelled...)
	for _, e := range o.Latest {
		switch {
		case e.At.IsZero():
		case t.Latest == nil || e.At.After(t.Latest[0].At):
			t.Latest = []Event{e}
		case e.At.Before(t.Latest[0].At):
		case e.Rank > t.Latest[0].Rank:
			t.Latest = slices.Insert(slices.DeleteFunc(t.Latest, e.equal), 0, e)
		case !slices.ContainsFunc(t.Latest, e.equal):
			t.Latest = append(t.Latest, e)
		}
	}
}

// Empty reports whether nothing was ever added.
func (t Total) Empty() bool { return t.Events == 0 && t.Sum.IsZero() && t.Latest == nil }

// Numbers returns the possible results of a formula, the likeliest first. Only Last may have several, or none: if the
// latest event was cancelled, the one before is forgotten.
func (t Total) Numbers(f Formula) (numbers []decimal.Decimal) {
	switch {
	case f == Count, f == Last && t.Events == 0:
		return []decimal.Decimal{decimal.NewFromInt(t.Events)}
	case f != Last:
		return []decimal.Decimal{t.Sum}
	}
	for _, e := range t.Latest {
		if !slices.ContainsFunc(t.cancelled, e.equal) {
			numbers = append(numbers, e.Value)
		}
	}
	return numbers
}

const confirmedSQL = `
SELECT hour, events, value, last_at, last_value
  FROM weir.buckets
 WHERE (exporter, mode, meter, customer) = ($1, $2, $3, $4)
   AND hour >= $5
   AND hour < $6`

// Confirmed returns what is confirmed of a customer's usage of a meter, by hour. It outlasts the items. All times are
// in Unix seconds.
func (p Part) Confirmed(ctx context.Context, mode, meter, customer string, from, to int64) (map[int64]Total, error) {
	totals := map[int64]Total{}
	var hour time.Time
	var t Total
	var lastAt *time.Time
	var last decimal.NullDecimal
	rows := fetch.Rows(ctx, p.DB, "read buckets",
		confirmedSQL, p.Lane, mode, meter, customer, time.Unix(from, 0), time.Unix(to, 0))
	columns := []any{&hour, &t.Events, &t.Sum, &lastAt, &last}
	return totals, rows.Each(columns, func() error {
		t.Latest = nil
		if lastAt != nil && last.Valid {
			t.Latest = []Event{{Value: last.Decimal, At: *lastAt}}
		}
		totals[hour.Unix()] = t
		return nil
	})
}
