package exporter

import (
	"context"
	"time"

	"github.com/weir-relay/weir/machine"
)

// Routed is an Exporter whose provider takes items by two routes: see machine.Route. Deliver sends each item by its Route.
type Routed interface {
	Exporter
	// Routes returns the route of new items, and where those go that would wait for a single call, or nil. The relay calls it
	// once.
	Routes() (usual machine.Route, overflow Overflow)
}

// Overflow is the stream of a Routed exporter, as a second way for the items of a Keyed one. A key is a customer and a meter,
// with a zero byte between them. Deliver only gets items whose Route is machine.Streamed.
type Overflow interface {
	Probed
	// Meters returns the names whose items may overflow now, as in machine.Overflow. The caller doesn't change the result.
	Meters() map[string]string
	// MayTake reports whether any relay with these settings may have let the item overflow.
	MayTake(item *machine.Item) bool
	// ReadReports reads a page of the provider's error reports. Nothing overflows before that has worked. refused reports
	// that the error will last until a person acts.
	ReadReports(ctx context.Context) (refused bool, err error)
	// Lapses removes and returns the lapses so far. Lapsed has a token if there may be some.
	Lapses() []Lapse
	Lapsed() <-chan struct{}
}

// Lapse is a time in which the stream may have dropped items without a word, since the single call after it was refused.
type Lapse struct {
	Names       []string  // of the meter, as in machine.Overflow
	Customers   []string  // nil: all
	From, Until time.Time // by this host's clock
	Cause       machine.Cause
}
