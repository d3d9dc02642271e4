package metering

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"strings"
	"time"
)

// Submit accepts or refuses an event, as Stripe would.
func (w *World) Submit(in *Incoming, arrived, now time.Time) (*Event, *Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	c := w.check(in, now)
	for _, p := range c.problems {
		if w.Behaviour.phase(p.Code) == Sync {
			return nil, &p
		}
	}
	if w.taken(in.Identifier, bySingle, now) {
		return nil, &duplicate
	}
	return w.accept(&c, bySingle, arrived, now), nil
}

// Note counts the events of a request, whatever becomes of them.
func (w *World) Note(events []Incoming, route Route, arrived time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range events {
		identifier := events[i].Identifier
		if identifier == "" || len(identifier) > maxName {
			continue
		}
		w.totals.Received++
		if e := w.events[identifier]; e != nil {
			e.received++
			e.tried |= route.asSet()
			continue
		}
		w.totals.Identifiers++
		e := &Event{identifier: strings.Clone(identifier), firstReceived: arrived.UnixNano(), received: 1, tried: route.asSet()}
		w.events[e.identifier] = e
	}
}

// Stream accepts the events of a batch. Problems only appear in later reports.
func (w *World) Stream(events []Incoming, arrived, now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i := range events {
		in := &events[i]
		drop := func(p Problem) {
			meter, _ := w.meterOf(in.EventName)
			w.report(meter, cmp.Or(in.Request, in.Identifier), p, now)
		}
		if p := in.Check(); p != nil {
			drop(Problem{CodeInvalidValue, p.Message, p.Param})
			continue
		}
		if taken := w.taken(in.Identifier, byStream, now); !taken || w.Behaviour.StreamDuplicates == BillDuplicates {
			c := w.check(in, now)
			w.accept(&c, byStream, arrived, now)
		} else if w.Behaviour.StreamDuplicates == ReportDuplicates {
			drop(duplicate)
		}
	}
}

// duplicate is the problem of an event whose identifier is taken.
var duplicate = Problem{CodeDuplicate, "A meter event with a duplicate identifier has already been submitted.", "identifier"}

// taken reports whether an accepted event still occupies the identifier on a route.
func (w *World) taken(identifier string, route routes, now time.Time) bool {
	e := w.events[identifier]
	for w.Behaviour.SeparateRoutes && e != nil && e.route != route {
		e = e.before()
	}
	if e == nil || e.state == seen || (e.cancelled && w.Behaviour.ReuseCancelled) {
		return false
	}
	return now.Sub(time.Unix(0, e.acceptedAt)) < w.UniquenessWindow
}

// accept records a checked event. If it has problems, it is rejected and added to a report.
func (w *World) accept(c *checked, route routes, arrived, now time.Time) *Event {
	e := w.holder(c.Identifier, arrived)
	e.route = route
	e.series = w.seriesOf(c.meter, c.customer)
	e.series.events = append(e.series.events, e)
	e.value = strings.Clone(c.value)
	for _, f := range c.Payload {
		if f.Key != c.meter.CustomerKey && f.Key != c.meter.ValueKey {
			e.unusual().extra = append(e.unusual().extra, Field{strings.Clone(f.Key), strings.Clone(f.Value)})
		}
	}
	e.timestamp = c.Timestamp
	e.acceptedAt = now.UnixNano()
	if len(c.problems) == 0 && !e.series.admits(e, w.Behaviour.MaxCombinations) {
		c.problems = []Problem{{CodeDimensions, "The customer has too many unique combinations of dimensions on this meter.", "payload"}}
	}
	if len(c.problems) > 0 {
		e.state, e.unusual().rejected = rejected, c.problems[0].Code
		w.totals.Rejected++
		w.report(c.meter, cmp.Or(c.Request, e.identifier), c.problems[0], now)
		return e
	}
	e.state = billed
	w.totals.Billed++
	if e.again() {
		w.totals.BilledAgain++
	}
	return e
}

// holder returns the event to accept under an identifier. It links to the previous one.
func (w *World) holder(identifier string, arrived time.Time) *Event {
	if identifier == "" {
		var b [16]byte
		rand.Read(b[:])
		identifier = hex.EncodeToString(b[:])
	}
	old := w.events[identifier]
	if old != nil && old.state == seen {
		return old
	}
	e := &Event{firstReceived: arrived.UnixNano()}
	if old != nil {
		e.identifier, e.unusual().earlier = old.identifier, old
	} else {
		e.identifier = strings.Clone(identifier)
		e.received = 1
		w.totals.Identifiers++
		w.totals.Received++
	}
	w.events[e.identifier] = e
	return e
}

func (w *World) seriesOf(m *Meter, customer string) *series {
	if s := w.series[seriesKey{m, customer}]; s != nil {
		return s
	}
	s := &series{meter: m, customer: strings.Clone(customer)}
	w.series[seriesKey{m, s.customer}] = s
	return s
}

// cancelWindow is how long after its receipt an event can be cancelled.
const cancelWindow = 24 * time.Hour

// Cancel removes an event from the usage. Its identifier stays taken, unless Behaviour.ReuseCancelled is set.
func (w *World) Cancel(eventName, identifier string, now time.Time) *Problem {
	w.mu.Lock()
	defer w.mu.Unlock()
	e := w.events[identifier]
	switch {
	case e == nil || e.state != billed || e.series.meter.EventName != eventName:
		return refuse("", "No event with identifier %s was found for event name %q.", identifier, eventName)
	case e.cancelled:
		return refuse("", "The event with identifier %s has already been cancelled.", identifier)
	case now.Sub(time.Unix(0, e.acceptedAt)) > cancelWindow:
		return refuse("", "The event with identifier %s was received more than 24 hours ago and can no longer be cancelled.", identifier)
	}
	e.cancelled = true
	w.totals.Cancelled++
	w.totals.Billed--
	if e.again() {
		w.totals.BilledAgain--
	}
	return nil
}
