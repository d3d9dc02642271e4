package measure

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"time"

	"github.com/weir-relay/weir/internal/trial/proxy"
)

// putAtDistance makes each round trip between the server and the relays that start from now on take so much longer.
// The producers stay beside the server.
func (r *Rig) putAtDistance(roundTrip time.Duration) error {
	address, err := url.Parse(r.URL)
	if err != nil || address.Hostname() == "" || address.Query().Has("host") || address.Query().Has("port") {
		return errors.New("--distance needs the server's TCP address: write the database's URL as postgres://user@host:port/name")
	}
	network, err := proxy.New(net.JoinHostPort(address.Hostname(), cmp.Or(address.Port(), "5432")))
	if err != nil {
		return fmt.Errorf("start the proxy that adds the delay of --distance: %w", err)
	}
	r.DeferFunc(network.Close)
	network.SetDistance(roundTrip)
	address.Host = network.Address()
	r.distantURL = address.String()
	return nil
}
