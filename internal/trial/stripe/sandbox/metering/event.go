package metering

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Event is a usage event on the sandbox's ledger; World.Accepted returns its content. Its fields are small, since
// millions of events must fit in memory.
type Event struct {
	identifier    string
	series        *series // nil until a request with this identifier is accepted
	value         string  // as sent
	timestamp     int64   // seconds
	acceptedAt    int64   // nanoseconds of the sandbox's clock
	firstReceived int64   // nanoseconds of the wall clock
	received      uint32  // requests with the identifier, including refused ones
	state         eventState
	cancelled     bool
	route         routes // of the accepted request
	tried         routes // of the requests that received counts
	rare          *rare  // nil for most
}

// Route is a way by which an event comes to Stripe.
type Route string

const (
	// RouteSingle is a call for one event, in v1 or v2.
	RouteSingle Route = "single"
	// RouteStream is a batch on the meter event stream.
	RouteStream Route = "stream"
)

// routes is a set of routes that fits into an Event's padding.
type routes uint8

const (
	bySingle routes = 1 << iota
	byStream
)

func (r Route) asSet() routes {
	if r == RouteStream {
		return byStream
	}
	return bySingle
}

const maxName = 100 // characters of event names, identifiers and payload values

// Incoming is an event in a request. Its strings may share memory with the request's body.
type Incoming struct {
	EventName  string
	Identifier string
	Payload    []Field
	Timestamp  int64  // seconds
	Stamped    bool   // the request has a timestamp
	Request    string // what an error report names instead of the identifier, or ""
}

func (in *Incoming) get(key string) (string, bool) {
	for _, f := range in.Payload {
		if f.Key == key {
			return f.Value, true
		}
	}
	return "", false
}

// Check returns why no meter could take the event, or nil. Every endpoint but the stream checks that before it
// responds.
func (in *Incoming) Check() *Problem {
	missing := func(param string) *Problem {
		return &Problem{"parameter_missing", "Missing required param: " + param + ".", param}
	}
	tooLong := func(param, value string) *Problem {
		return refuse(param, "Invalid string: %s...%s; must be at most %d characters", value[:10], value[len(value)-7:], maxName)
	}
	switch {
	case in.EventName == "":
		return missing("event_name")
	case len(in.EventName) > maxName:
		return tooLong("event_name", in.EventName)
	case len(in.Identifier) > maxName:
		return tooLong("identifier", in.Identifier)
	case len(in.Payload) == 0:
		return missing("payload")
	}
	for _, f := range in.Payload {
		if len(f.Value) > maxName {
			return tooLong("payload["+f.Key+"]", f.Value)
		}
	}
	return nil
}

// Field is a member of an event's payload.
type Field struct{ Key, Value string }

// rare holds what only few events have.
type rare struct {
	extra    []Field // of the payload, besides customer and value
	rejected string  // code of the later refusal
	earlier  *Event  // the previous event with the identifier
}

// before returns the previous event with the identifier, or nil.
func (e *Event) before() *Event {
	if e.rare == nil {
		return nil
	}
	return e.rare.earlier
}

// stands reports whether the event counts as usage.
func (e *Event) stands() bool { return e.state == billed && !e.cancelled }

// again reports whether an earlier event with the same identifier counts as usage too.
func (e *Event) again() bool {
	old := e.before()
	return old != nil && (old.stands() || old.again())
}

// unusual returns e.rare, and creates it if necessary.
func (e *Event) unusual() *rare {
	if e.rare == nil {
		e.rare = &rare{}
	}
	return e.rare
}

type eventState uint8

const (
	seen     eventState = iota // requests had the identifier, but none was accepted
	billed                     // counts as usage, unless cancelled
	rejected                   // accepted with a 200, refused afterwards
)

// series holds the events of one customer and meter, in the order of acceptance.
type series struct {
	meter        *Meter
	customer     string
	events       []*Event
	combinations map[string]bool // of dimensions, over all events that were billed
}

// admits records the combination of an event's dimensions, unless the series has limit others.
func (s *series) admits(e *Event, limit int) bool {
	if e.rare == nil || len(e.rare.extra) == 0 || limit <= 0 {
		return true
	}
	fields := slices.SortedFunc(slices.Values(e.rare.extra), func(a, b Field) int { return strings.Compare(a.Key, b.Key) })
	combination := fmt.Sprintf("%q", fields)
	if s.combinations == nil {
		s.combinations = map[string]bool{}
	}
	if len(s.combinations) < limit {
		s.combinations[combination] = true
	}
	return s.combinations[combination]
}

type seriesKey struct {
	meter    *Meter
	customer string
}

// Accepted is an event as the API shows it.
type Accepted struct {
	EventName  string
	Identifier string
	Payload    []Field
	Timestamp  time.Time
	Created    time.Time // when it was accepted
}

// Accepted returns the content of an accepted event.
func (w *World) Accepted(e *Event) Accepted {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := e.series.meter
	a := Accepted{
		EventName: m.EventName, Identifier: e.identifier, Payload: make([]Field, 0, 2),
		Timestamp: time.Unix(e.timestamp, 0).UTC(), Created: time.Unix(0, e.acceptedAt).UTC(),
	}
	if e.series.customer != "" {
		a.Payload = append(a.Payload, Field{m.CustomerKey, e.series.customer})
	}
	if e.value != "" {
		a.Payload = append(a.Payload, Field{m.ValueKey, e.value})
	}
	if e.rare != nil {
		a.Payload = append(a.Payload, e.rare.extra...)
	}
	return a
}
