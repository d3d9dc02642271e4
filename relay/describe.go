package relay

import (
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/home"
)

// Describe returns the lane as other relays and people see it: which items it sends, and where to.
func (c LaneConfig) Describe() home.Lane {
	lane := home.Lane{Type: c.Type, Order: c.Order}
	if scoped, ok := c.Exporter.(exporter.Scoped); ok {
		lane.Scope = scoped.Scope()
	}
	if placed, ok := c.Exporter.(exporter.Placed); ok {
		lane.Place = placed.Place()
	}
	return lane
}
