package nats

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/nameserver"
)

func TestFirstNameServerIsDead(t *testing.T) {
	b := start(t, "")
	b.stream(t, nil)
	nameserver.Start(t, "broker.test").FirstIsDead.Store(true)
	s := b.settings()
	s.Servers[0] = strings.Replace(s.Servers[0], "127.0.0.1", "broker.test", 1)
	s.TLS = new(false)
	deliver(t, connect(t, s), newItem("a"), "")
}
