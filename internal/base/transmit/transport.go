package transmit

import (
	"context"
	"net"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/base/dial"
)

// Shared is the number of calls for a transport that all databases of a process use, each with its own concurrency. It keeps
// no more connections than there were calls at once.
const Shared = 4096

// NewTransport returns a clone of http.DefaultTransport that keeps a connection for each call, and closes those
// that are idle for that long. With the default of two, a busy relay would open and close a connection for nearly every
// item.
//
// It speaks HTTP/1.1 only. With HTTP/2 all calls share a connection; when the server replaces it, which some do every
// thousand calls, the outcome of all calls in flight would be open.
func NewTransport(calls int, idle time.Duration) *http.Transport {
	t := &http.Transport{Proxy: http.ProxyFromEnvironment}
	if standard, ok := http.DefaultTransport.(*http.Transport); ok {
		t = standard.Clone()
	}
	if next := t.DialContext; next != nil {
		t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := next(ctx, network, address)
			return dial.Direct(conn), err
		}
	}
	t.Protocols = new(http.Protocols)
	t.Protocols.SetHTTP1(true)
	if t.TLSClientConfig != nil {
		t.TLSClientConfig.NextProtos = nil // otherwise the clone would offer HTTP/2
	}
	t.IdleConnTimeout = idle
	t.MaxIdleConnsPerHost = calls
	t.MaxIdleConns = max(t.MaxIdleConns, calls)
	return t
}
