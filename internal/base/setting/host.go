package setting

import "net/netip"

// Loopback reports whether host, a name or an address without a port, is this machine, so that nobody can listen in.
func Loopback(host string) bool {
	a, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && a.Unmap().IsLoopback()
}
