package metering

import (
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/shopspring/decimal"
)

// Usage is the sandbox's total usage of a meter in one account and mode, over all customers.
type Usage struct {
	Scope
	Meter  string          `json:"meter"` // event name
	Events int             `json:"events"`
	Value  decimal.Decimal `json:"value"` // by the meter's formula for each customer, then added up
}

// Entry describes an identifier in one account and mode.
type Entry struct {
	Scope
	Identifier string `json:"identifier"`

	// Meter (its event name), Customer, Value and Timestamp are those of the newest accepted event; zero if there is
	// none.
	Meter     string    `json:"meter,omitempty"`
	Customer  string    `json:"customer,omitempty"`
	Value     string    `json:"value,omitempty"`
	Timestamp time.Time `json:"timestamp,omitzero"`

	// Dimensions are the other keys of that event's payload, with their values; nil if it has none.
	Dimensions map[string]string `json:"dimensions,omitempty"`

	// Route is that of the newest accepted event; "" if there is none.
	Route Route `json:"route,omitempty"`

	// AcceptedAt is when that event was accepted, by the sandbox's clock.
	AcceptedAt time.Time `json:"accepted_at,omitzero"`

	// BothRoutes reports whether requests with the identifier have come by both routes, including refused ones.
	BothRoutes bool `json:"both_routes,omitempty"`

	// FirstReceived is when the first request with the identifier arrived, by the wall clock.
	FirstReceived time.Time `json:"first_received"`

	// Received counts the requests with the identifier, including refused and failed ones.
	Received int `json:"received"`

	// Billed counts the usage events with the identifier, without cancelled ones. 2 means that a customer pays twice.
	Billed int `json:"billed"`

	// Cancelled reports whether an adjustment has cancelled the newest event.
	Cancelled bool `json:"cancelled,omitempty"`

	// Rejected is the code with which the newest event was refused after its acceptance.
	Rejected string `json:"rejected,omitempty"`
}

// Totals are the sums over a ledger.
type Totals struct {
	Identifiers int `json:"identifiers"`  // seen in requests
	Received    int `json:"received"`     // requests with an identifier; a batch counts once for each event
	Billed      int `json:"billed"`       // usage events, without cancelled ones
	BilledAgain int `json:"billed_again"` // those whose identifier was already billed: must be 0
	Rejected    int `json:"rejected"`     // accepted, but refused later
	Cancelled   int `json:"cancelled"`    // by an adjustment
}

// Plus returns the sum of two totals.
func (t Totals) Plus(o Totals) Totals {
	return Totals{
		t.Identifiers + o.Identifiers, t.Received + o.Received, t.Billed + o.Billed,
		t.BilledAgain + o.BilledAgain, t.Rejected + o.Rejected, t.Cancelled + o.Cancelled,
	}
}

// Totals returns the sums. Its cost doesn't depend on the number of events.
func (w *World) Totals() Totals {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.totals
}

// Entry returns the entry of an identifier.
func (w *World) Entry(identifier string) (Entry, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.events[identifier]
	if e == nil {
		return Entry{}, false
	}
	return w.entry(e), true
}

// Entries yields every entry, in no particular order. It locks for small portions, so that requests never wait long.
func (w *World) Entries() iter.Seq[Entry] {
	return func(yield func(Entry) bool) {
		w.mu.Lock()
		heads := slices.Collect(maps.Values(w.events))
		w.mu.Unlock()
		batch := make([]Entry, 0, 512)
		for chunk := range slices.Chunk(heads, cap(batch)) {
			batch = batch[:0]
			w.mu.Lock()
			for _, e := range chunk {
				batch = append(batch, w.entry(e))
			}
			w.mu.Unlock()
			for _, e := range batch {
				if !yield(e) {
					return
				}
			}
		}
	}
}

func (w *World) entry(head *Event) Entry {
	out := Entry{Scope: w.Scope, Identifier: head.identifier, Cancelled: head.cancelled}
	if head.rare != nil {
		out.Rejected = head.rare.rejected
		for _, f := range head.rare.extra {
			if out.Dimensions == nil {
				out.Dimensions = map[string]string{}
			}
			out.Dimensions[f.Key] = f.Value
		}
	}
	if head.series != nil {
		out.Meter, out.Customer = head.series.meter.EventName, head.series.customer
		out.Value, out.Timestamp = head.value, time.Unix(head.timestamp, 0).UTC()
		out.AcceptedAt = time.Unix(0, head.acceptedAt).UTC()
		out.Route = RouteSingle
		if head.route == byStream {
			out.Route = RouteStream
		}
	}
	var tried routes
	for e := head; e != nil; e = e.before() {
		tried |= e.tried
		out.Received += int(e.received)
		if e.stands() {
			out.Billed++
		}
		out.FirstReceived = time.Unix(0, e.firstReceived).UTC()
	}
	out.BothRoutes = tried == bySingle|byStream
	return out
}

// Usage returns the usage of every meter with events, in no particular order.
func (w *World) Usage() []Usage {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []Usage
	at := map[*Meter]int{}
	for _, s := range w.series {
		i, ok := at[s.meter]
		if !ok {
			i, at[s.meter] = len(all), len(all)
			all = append(all, Usage{Scope: w.Scope, Meter: s.meter.EventName})
		}
		value, n := s.aggregate(time.Time{}, time.Time{}, 1<<63-1, false)
		all[i].Events += n
		all[i].Value = all[i].Value.Add(value)
	}
	return all
}

// Summary is the usage of one customer on one meter from Start until End.
type Summary struct {
	Start, End time.Time
	Value      decimal.Decimal
}

// Summaries returns the processed usage of a customer and meter from start until end. If width is 0 it is one summary,
// else one for each interval of that width with usage, latest first.
func (w *World) Summaries(meter, customer string, start, end time.Time, width time.Duration, now time.Time) ([]Summary, *Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.byID[meter]
	if m == nil {
		return nil, Missing("billing meter", meter, "id")
	}
	if !w.knows(customer) {
		return nil, Missing("customer", customer, "customer")
	}
	s := w.series[seriesKey{m, customer}]
	if s == nil {
		s = &series{meter: m}
	}
	processed := now.Add(-w.ProcessingDelay).UnixNano()
	if width == 0 {
		value, _ := s.aggregate(start, end, processed, w.Behaviour.FloatSums)
		return []Summary{{start, end, value}}, nil
	}
	var all []Summary
	for at := end.Add(-width); !at.Before(start) && len(s.events) > 0; at = at.Add(-width) {
		if value, n := s.aggregate(at, at.Add(width), processed, w.Behaviour.FloatSums); n > 0 {
			all = append(all, Summary{at, at.Add(width), value})
		}
	}
	return all, nil
}

// aggregate applies the meter's formula to the events with from <= timestamp < to that were accepted until cutoff. A
// zero time sets no limit. It also returns how many events counted.
func (s *series) aggregate(from, to time.Time, cutoff int64, floats bool) (decimal.Decimal, int) {
	var counted []*Event
	for _, e := range s.events {
		if e.stands() && e.acceptedAt <= cutoff &&
			(from.IsZero() || e.timestamp >= from.Unix()) && (to.IsZero() || e.timestamp < to.Unix()) {
			counted = append(counted, e)
		}
	}
	switch s.meter.EventTimeWindow {
	case WindowHour:
		counted = latest(counted, 60*60)
	case WindowDay:
		counted = latest(counted, 24*60*60)
	}
	n := len(counted)
	switch s.meter.Formula {
	case FormulaCount:
		return decimal.NewFromInt(int64(n)), n
	case FormulaLast:
		counted = latest(counted, math.MaxInt64)
	}
	sum := decimal.Zero
	for _, e := range counted {
		if floats {
			sum = decimal.NewFromFloat(sum.InexactFloat64() + e.amount().InexactFloat64())
		} else {
			sum = sum.Add(e.amount())
		}
	}
	return sum, n
}

// latest returns the event with the latest timestamp in each interval of that many seconds; of equals, the one accepted
// last.
func latest(events []*Event, seconds int64) []*Event {
	at := map[int64]int{} // interval → index in kept
	var kept []*Event
	for _, e := range events {
		i, ok := at[e.timestamp/seconds]
		if !ok {
			at[e.timestamp/seconds] = len(kept)
			kept = append(kept, e)
		} else if e.timestamp >= kept[i].timestamp {
			kept[i] = e
		}
	}
	return kept
}

// amount returns the value as a number. It is valid, or empty for a count meter.
func (e *Event) amount() decimal.Decimal {
	d, _ := decimal.NewFromString(e.value)
	return d
}
