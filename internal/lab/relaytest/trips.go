package relaytest

import (
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
)

// Wire is a relay's pool of one connection, whose round trips are counted.
type Wire struct {
	*connect.Pool
	Proxy *proxy.Proxy

	trips   atomic.Int64
	waiting atomic.Bool // the client has sent since the server's latest answer
}

// OpenWire connects to a server or a pooler. The connection is closed when the test ends.
func OpenWire(t testing.TB, rawURL string) *Wire {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	w := &Wire{}
	if w.Proxy, err = proxy.New(u.Host); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Proxy.Close)
	w.Proxy.Gate(proxy.ToClient, func() { w.waiting.Store(false) })
	w.Proxy.Gate(proxy.ToServer, func() {
		if !w.waiting.Swap(true) {
			w.trips.Add(1)
		}
	})
	u.Host = w.Proxy.Address()
	if w.Pool, err = connect.Open(t.Context(), u.String(), 1, machine.SessionParameters()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Pool.Close)
	return w
}

// Trips returns how many round trips do makes. A statement needs more of them the first time on its connection.
func (w *Wire) Trips(do func()) int {
	before := w.trips.Load()
	do()
	return int(w.trips.Load() - before)
}
