package rabbitmq

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/lab/nameserver"
	"github.com/weir-relay/weir/machine"
)

// The call gets as far as the protocol's greeting.
func TestFirstNameServerIsDead(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	nameserver.Start(t, "broker.test").FirstIsDead.Store(true)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	heard := make(chan string, 1)
	go func() {
		greeting := make([]byte, len("AMQP"))
		if conn, err := listener.Accept(); err == nil {
			_, _ = io.ReadFull(conn, greeting)
			conn.Close()
		}
		heard <- string(greeting)
	}()
	s := validSettings()
	s.URL = "amqp://" + strings.Replace(listener.Addr().String(), "127.0.0.1", "broker.test", 1)
	e, err := New(*s)
	if err != nil {
		t.Fatal(err)
	}
	defer exporter.Close(e) //nolint:errcheck // it has no connection
	got := e.Deliver(t.Context(), []machine.Item{{TenantKey: "acme", SubjectKind: "usage", Payload: []byte("{}")}})[0]
	listener.Close()
	if <-heard != "AMQP" {
		t.Errorf("the broker wasn't called: %+v", got)
	}
}
