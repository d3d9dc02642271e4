package kafka

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/nameserver"
	"github.com/weir-relay/weir/machine"
)

func TestFirstNameServerIsDead(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	nameserver.Start(t, "broker.test").FirstIsDead.Store(true)
	e := connect(t, newFake(t).settings())
	dial := e.dial
	e.dial = func(ctx context.Context, network, address string) (net.Conn, error) { // as if the broker advertised a name
		return dial(ctx, network, strings.Replace(address, "127.0.0.1", "broker.test", 1))
	}
	var got exporter.Outcome
	for range 3 {
		if got = e.Deliver(t.Context(), []machine.Item{newItem("{}")})[0]; got.Kind == exporter.Accepted {
			return
		}
		t.Logf("got %+v", got)
	}
	t.Error("no attempt was accepted")
}
