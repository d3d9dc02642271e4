package nats

import (
	"net"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/weir-relay/weir/exporter"
)

// dialTo leads every address to one.
type dialTo string

func (d dialTo) Dial(network, _ string) (net.Conn, error) { return net.Dial(network, string(d)) }

// A server on another host that offers no TLS gets the password only if the user has said so.
func TestPasswordNeedsTLS(t *testing.T) {
	b := start(t, `authorization {user: weir, password: right-password}`, nats.UserInfo("weir", "right-password"))
	b.stream(t, nil)
	s := b.settings()
	local := dialTo(strings.TrimPrefix(s.Servers[0], "nats://"))
	s.Servers = []string{"nats://nats.weir.test:4222"}
	s.User = "weir"
	s.Password = exporter.NewSecret("right-password")
	elsewhere := func() *Exporter {
		e := connect(t, s)
		e.options = []nats.Option{nats.SetCustomDialer(local), nats.SkipHostLookup()}
		return e
	}
	if o := deliver(t, elsewhere(), newItem("1"), "unreachable"); !strings.Contains(o.Detail, "tls: false") {
		t.Errorf("the outcome doesn't say what to do: %+v", o)
	}
	s.TLS = new(false)
	deliver(t, elsewhere(), newItem("1"), "")
}
