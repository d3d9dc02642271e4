package webhook

import (
	"net/http"
	"testing"

	"github.com/weir-relay/weir/exporter"
)

// A quiet lane has no connection, so each of its calls waits for the look-up.
func TestFirstNameServerIsDead(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Run("without a proxy", func(t *testing.T) {
		o := newOffice(t, "https")
		http.DefaultTransport.(*http.Transport).Proxy = nil
		o.names.FirstIsDead.Store(true)
		if got := deliverOne(t, o.lane(t, insideName, "127.0.0.1/32")); got.Kind != exporter.Accepted || o.received.Load() != 1 {
			t.Errorf("got %+v", got)
		}
	})
	t.Run("the proxy gets no private address", func(t *testing.T) {
		o := newOffice(t, "https")
		o.names.FirstIsDead.Store(true)
		if got := deliverOne(t, o.lane(t, insideName)); got.Code != "address_not_allowed" || o.proxied.Load() != 0 {
			t.Errorf("got %+v", got)
		}
	})
}
