// Package exportertest, for embedding, tests that an exporter keeps the contract of package exporter. Every exporter
// runs the same suite against its real destination, or a stand-in that behaves like it, on this machine:
//
//	func TestConformance(t *testing.T) {
//		exportertest.Run(t, func(t *testing.T) exportertest.Destination {
//			server := start(t)
//			return exportertest.Destination{
//				Address: server.Address(),
//				New:     func(t *testing.T, address string) exporter.Exporter { return connect(t, address) },
//				Arrived: server.Count,
//			}
//		})
//	}
//
// The exporter reaches the destination through a proxy of the suite, which delays, cuts, swallows and refuses what goes
// through it. If the destination tells its clients other addresses, as Kafka and NATS do, replace the client's dialer,
// so that all connections lead to the proxy.
//
// # What the suite holds an exporter to
//
//   - Each item has one outcome, in the order of the items, whatever its payload.
//   - Accepted means that the destination took the item.
//   - Unsent means that nothing of the item left: a connection was refused, or the context had ended before.
//   - If a response is lost, the item is neither accepted nor refused, and the next attempt has the same identifier.
//   - The exporter repeats nothing by itself, and sends nothing after Deliver has returned or the exporter was closed.
//   - Deliver returns shortly after its context has ended.
//   - Once the destination is back, the same exporter delivers again.
//   - If it is exporter.Ordered, the items of a run arrive in order, and none arrives behind one that is refused.
//   - No outcome has a secret in it.
package exportertest

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// Destination is what the exporter under test sends to.
type Destination struct {
	// Address is where it listens, as host:port.
	Address string
	// New returns an exporter that makes all its connections to address, whatever the destination says of its own
	// addresses. It must not need the destination to be up. If the exporter is an io.Closer, the suite closes it.
	New func(t *testing.T, address string) exporter.Exporter
	// Arrived returns how often the item with this identifier took effect at the destination. The suite asks repeatedly.
	Arrived func(identifier string) int
	// Position returns where an item that has arrived stands among all others: later is higher. Only exporters that keep
	// order need it.
	Position func(identifier string) int64
	// Payload returns a valid payload, which differs for each n. Defaults to {"n": n}.
	Payload func(n int) string
	// Refused is a payload that the destination or the exporter refuses. If it is empty, there is none.
	Refused string
	// Dedupes reports that the destination ignores a repeated identifier.
	Dedupes bool
	// Restart restarts the destination at the same address. If it is nil, the suite cuts the connections and refuses new
	// ones for a moment.
	Restart func(t *testing.T)
	// Secret is a secret that the exporter knows. It must not be in any outcome.
	Secret string
}

// patience is how long the suite waits for what must happen in the end.
const patience = time.Minute

// Run runs the suite. It calls start for each of its tests. All may share one destination, since their identifiers differ.
func Run(t *testing.T, start func(t *testing.T) Destination) {
	for _, c := range []struct {
		name string
		run  func(*testing.T, *rig)
	}{
		{"each item has one outcome", outcomes},
		{"a bad item harms no other", refused},
		{"a run keeps its order", inOrder},
		{"a bad item ends its run", brokenRun},
		{"odd payloads are decided", odd},
		{"a repeated item keeps its identifier", repeated},
		{"many calls at once", concurrent},
		{"a refused connection", unreachable},
		{"a slow destination", slow},
		{"no response", silent},
		{"a lost response", lost},
		{"a request cut short", cut},
		{"cancelled before", cancelledBefore},
		{"cancelled during", cancelledDuring},
		{"restarted", restarted},
		{"closed", closed},
	} {
		t.Run(c.name, func(t *testing.T) { c.run(t, newRig(t, start(t))) })
	}
}
