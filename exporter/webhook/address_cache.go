package webhook

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/dial"
)

const (
	// addressLife is how long a look-up serves.
	addressLife = 10 * time.Second
	// firstLookupWait leaves time for one dead name server, and for the call.
	firstLookupWait = 7 * time.Second
	// laterLookupWait is how long a new look-up may delay calls that could go by the last one.
	laterLookupWait = 250 * time.Millisecond
)

// addressCache knows the addresses of a receiver that may be behind a proxy. Where only the proxy can look up public
// names, each look-up of weir's may fail or hang, so calls don't depend on one. It is safe for concurrent use.
type addressCache struct {
	host    string
	last    atomic.Pointer[lookup]
	lookups singleflight.Group
}

type lookup struct {
	addresses []netip.Addr
	ended     time.Time
}

// get returns the host's addresses, or none if weir can't find them. Its only error is that of ctx.
func (c *addressCache) get(ctx context.Context) ([]netip.Addr, error) {
	wait := firstLookupWait
	if last := c.last.Load(); last != nil {
		if time.Since(last.ended) < addressLife {
			return last.addresses, nil
		}
		wait = laterLookupWait
	}
	select {
	case <-c.lookups.DoChan("", c.refresh):
	case <-time.After(wait):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	return c.known(), nil
}

func (c *addressCache) known() []netip.Addr {
	if last := c.last.Load(); last != nil {
		return last.addresses
	}
	return nil
}

// refresh looks the host up. If the name servers fail, the known addresses stay: a private receiver's items must not
// go to the proxy because of that.
func (c *addressCache) refresh() (any, error) {
	defer crash.End()
	found, err := dial.Lookup(context.Background(), c.host)
	var addresses []netip.Addr
	for _, ip := range found {
		address, _ := netip.AddrFromSlice(ip.IP)
		addresses = append(addresses, address)
	}
	if failure, ok := errors.AsType[*net.DNSError](err); ok && !failure.IsNotFound {
		addresses = c.known()
	}
	c.last.Store(&lookup{addresses: addresses, ended: time.Now()})
	return nil, nil
}
