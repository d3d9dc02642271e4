// Package loopback keeps a test binary on this machine, even if the code under test is broken and falls back on a
// provider's real address.
package loopback

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"
)

// Only makes this process refuse HTTP connections beyond loopback, and ask no name server. weir's clients for providers
// are clones of http.DefaultTransport, so call it first in TestMain. pgtest.Main does. It also sets the environment AWS.
func Only() {
	onlyMadeUpKeys()
	transport := http.DefaultTransport.(*http.Transport)
	dial := transport.DialContext
	transport.Proxy = nil // a proxy on this machine would pass requests on
	transport.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if !local(address) {
			return nil, &net.OpError{Op: "dial", Net: network, Err: fmt.Errorf("tests stay on loopback, and %s isn't there", address)}
		}
		return dial(ctx, network, address)
	}
	if !strings.Contains(os.Getenv("WEIR_TEST_POSTGRES"), "://") && os.Getenv("DOCKER_HOST") == "" { // these may name a host
		net.DefaultResolver.PreferGo = true
		net.DefaultResolver.Dial = func(context.Context, string, string) (net.Conn, error) {
			return nil, errors.New("tests ask no name server")
		}
	}
}

// local reports whether host:port is on loopback.
func local(address string) bool {
	host, _, _ := net.SplitHostPort(address)
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || err == nil && ip.IsLoopback()
}
