package exporter

import "github.com/weir-relay/weir/machine"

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
	// Meters returns the names whose items may overflow, as in machine.Overflow. The caller doesn't change the result.
	Meters() map[string]string
	// MayTake reports whether any relay with these settings may have let the item overflow.
	MayTake(item *machine.Item) bool
}
