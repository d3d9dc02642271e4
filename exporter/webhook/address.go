package webhook

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"syscall"
)

// networks are those to which a lane may connect besides the public internet.
type networks []netip.Prefix

func parseNetworks(texts []string) (networks, error) {
	var all networks
	for _, text := range texts {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, fmt.Errorf("%.60q is not a network: write it like 10.0.0.0/8 or 127.0.0.1/32", text)
		}
		all = append(all, p.Masked())
	}
	return all, nil
}

// addressError means that an address is in a network that isn't allowed. Test with errors.As.
type addressError struct{ address netip.Addr }

func (e *addressError) Error() string {
	return fmt.Sprintf("%s isn't on the public internet: if the receiver is there, "+
		"add its network to the lane's setting networks", e.address)
}

// reserved are the networks that aren't the public internet, though netip takes them for global unicast, and those whose addresses
// contain one of IPv4.
var reserved = prefixes(
	"0.0.0.0/8", "10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "169.254.0.0/16", "172.16.0.0/12", "192.0.0.0/24", "192.0.2.0/24",
	"192.88.99.0/24", "192.168.0.0/16", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/3",
	"2001::/23", "2001:db8::/32", "2002::/16", "3fff::/20",
)

// global has all public addresses of IPv6.
var global = netip.MustParsePrefix("2000::/3")

func prefixes(texts ...string) []netip.Prefix {
	all := make([]netip.Prefix, len(texts))
	for i, text := range texts {
		all[i] = netip.MustParsePrefix(text)
	}
	return all
}

// check returns an *addressError unless the lane may connect to an address.
func (n networks) check(a netip.Addr) error {
	a = a.Unmap().WithZone("")
	holds := func(p netip.Prefix) bool { return p.Contains(a) }
	public := (a.Is4() || global.Contains(a)) && !slices.ContainsFunc(reserved, holds)
	if public || n.contain(a) {
		return nil
	}
	return &addressError{a}
}

// leavesToProxy reports whether a receiver with these addresses is called through the proxy. One within the networks is
// called directly. The proxy may choose any address, so one that isn't allowed is an *addressError.
func (n networks) leavesToProxy(addresses []netip.Addr) (bool, error) {
	if slices.ContainsFunc(addresses, n.contain) {
		return false, nil
	}
	for _, a := range addresses {
		if err := n.check(a); err != nil {
			return false, err
		}
	}
	return true, nil
}

func (n networks) contain(a netip.Addr) bool {
	return slices.ContainsFunc(n, func(p netip.Prefix) bool { return p.Contains(a.Unmap()) })
}

// checkHost checks a URL's host if it is an address. A name is checked when it is dialled.
func (n networks) checkHost(host string) error {
	if a, err := netip.ParseAddr(host); err == nil {
		return n.check(a)
	}
	return nil
}

// control checks an address right before the connection is made: a name may have another address at every look-up.
func (n networks) control(_ context.Context, _, address string, _ syscall.RawConn) error {
	to, err := netip.ParseAddrPort(address)
	if err != nil {
		return err
	}
	return n.check(to.Addr())
}
