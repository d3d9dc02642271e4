// Package dial opens connections with a short limit that leaves out the look-up of the name.
//
// The Timeout of a net.Dialer covers both. A resolver waits 5 seconds for a dead name server before it asks the next,
// so a limit that notices a dead host in good time would let no connection succeed.
package dial

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
)

const (
	// lookupTime is what http.DefaultTransport allows.
	lookupTime = 30 * time.Second
	// headStart is how long an address is tried alone: see https://www.rfc-editor.org/rfc/rfc8305#section-5.
	headStart = 250 * time.Millisecond
)

// Lookup returns the addresses of a host, the preferred one first.
func Lookup(ctx context.Context, host string) ([]net.IPAddr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	return net.DefaultResolver.LookupIPAddr(ctx, host)
}

// Func opens a connection to host:port.
type Func = func(ctx context.Context, network, address string) (net.Conn, error)

// AfterLookup returns a Func that looks the host up, and then gives each address to the dialer until one connects.
func AfterLookup(dialer *net.Dialer) Func {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		found, err := Lookup(ctx, cmp.Or(host, "localhost"))
		if err != nil {
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
		addresses := make([]string, len(found))
		for i, ip := range found {
			addresses[i] = net.JoinHostPort(ip.String(), port)
		}
		conn, err := first(ctx, dialer, network, addresses)
		return Direct(conn), err
	}
}

// first returns the first connection that is made, or else the first error. Each attempt begins when the one before it
// has failed, or has had its head start.
func first(ctx context.Context, dialer *net.Dialer, network string, addresses []string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type attempt struct {
		conn net.Conn
		err  error
	}
	ended := make(chan attempt)
	returned := make(chan struct{})
	defer close(returned)

	var firstErr error
	for running := 0; running > 0 || len(addresses) > 0; {
		var next <-chan time.Time
		if len(addresses) > 0 {
			address := addresses[0]
			addresses = addresses[1:]
			running++
			next = time.After(headStart)
			crash.Go(func() {
				conn, err := dialer.DialContext(ctx, network, address)
				select {
				case ended <- attempt{conn, err}:
				case <-returned:
					if err == nil {
						conn.Close()
					}
				}
			})
		}
		select {
		case <-next:
		case a := <-ended:
			if a.err == nil {
				return a.conn, nil
			}
			running--
			firstErr = cmp.Or(firstErr, a.err)
		}
	}
	return nil, firstErr
}
