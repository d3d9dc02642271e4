package connect

import (
	"net"
	"slices"
	"strconv"
	"strings"
)

// Addresses returns each host:port that the pool's URL lists. The host of a Unix socket is its directory.
func (p *Pool) Addresses() []string {
	address := func(host string, port uint16) string {
		return net.JoinHostPort(strings.ToLower(host), strconv.Itoa(int(port)))
	}
	config := p.pool.Config().ConnConfig
	all := []string{address(config.Host, config.Port)}
	for _, other := range config.Fallbacks {
		all = append(all, address(other.Host, other.Port))
	}
	slices.Sort(all)
	return slices.Compact(all)
}
