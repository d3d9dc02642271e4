package relay

import (
	"github.com/weir-relay/weir/exporter"
)

// Describe returns a lane's description for other relays and operators: which items its exporter sends, and where to.
// kind is LaneConfig.Type.
func Describe(kind string, e exporter.Exporter) PeerLane {
	lane := PeerLane{Type: kind}
	if scoped, ok := e.(exporter.Scoped); ok {
		lane.Scope = scoped.Scope()
	}
	if placed, ok := e.(exporter.Placed); ok {
		lane.Place = placed.Place()
	}
	if c, ok := e.(exporter.Credentialed); ok {
		lane.Keys = []string{c.Fingerprint()}
	}
	return lane
}
