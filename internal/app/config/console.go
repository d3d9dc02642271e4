package config

import (
	"net/netip"
	"slices"
	"time"
)

// Console says where the web console listens, and who may use it.
type Console struct {
	// Address on which the web console listens. If other machines can reach that address, also set certificate_file or
	// proxy.addresses. With off, weir run serves no console, and weir console listens on 127.0.0.1:9465.
	Listen string `yaml:"listen"`
	// URL path under which the console is served, such as /ops/weir/.
	BasePath string `yaml:"base_path"`
	// Host names by which browsers reach the console, besides localhost and IP addresses. The console refuses
	// requests for any other host name.
	Hosts []string `yaml:"hosts"`
	// The users who may sign in, one on each line. A line has a name, a role (read or operate), and a token of 32
	// characters or more. You can make a token with openssl rand -hex 32.
	Users Secret `yaml:"users"`
	// File that holds the users. Use it instead of users. weir reads the file again when it changes, and signs out
	// anyone whose token was removed.
	UsersFile string `yaml:"users_file"`
	// File with the console's TLS certificate, as PEM. If it is set, the console serves HTTPS. weir reads the file again
	// when it changes.
	CertificateFile string `yaml:"certificate_file"`
	// File with the private key for certificate_file, as PEM.
	KeyFile string `yaml:"key_file"`
	Proxy   Proxy  `yaml:"proxy"`
	// JSON keys whose values are hidden from users with the role read, at any depth of a payload. If you list any key,
	// those users also can't search or export payloads.
	Redact []string `yaml:"redact"`
	// Connection string with which the console connects to Postgres. Its role needs an operator's privileges.
	// Defaults to database.url.
	DatabaseURL DSN `yaml:"database_url"`
	// How long a page of the console waits for one database query. For all of its queries together, a page waits ten
	// times as long, and at least 5 seconds.
	QueryTimeout time.Duration `yaml:"query_timeout"`
}

// Proxy describes a proxy in front of the console.
type Proxy struct {
	// IP addresses or networks of the reverse proxy that serves HTTPS for the console, such as 10.0.4.0/24. If you list
	// any, the console refuses requests from all other addresses.
	Addresses []string `yaml:"addresses"`
	// HTTP header in which the proxy passes the name of the signed-in user, such as X-Forwarded-Email. Such users have
	// the role read, unless proxy.operators lists them.
	UserHeader string `yaml:"user_header"`
	// HTTP header in which the proxy passes the signed-in user's groups, such as X-Forwarded-Groups.
	GroupsHeader string `yaml:"groups_header"`
	// The proxy's users who have the role operate. Each entry is a user's name, or group:NAME for a whole group.
	Operators []string `yaml:"operators"`
}

// Contains reports whether an address is one of the proxy's.
func (p Proxy) Contains(address netip.Addr) bool {
	return slices.ContainsFunc(p.Addresses, func(text string) bool {
		network, err := parseNetwork(text)
		return err == nil && network.Contains(address.Unmap())
	})
}

func parseNetwork(text string) (netip.Prefix, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		return address.Prefix(address.BitLen())
	}
	return netip.ParsePrefix(text)
}

// HasUsers reports whether the settings say who may use the console.
func (c Console) HasUsers() bool {
	return c.Users != "" || c.UsersFile != "" || c.Proxy.UserHeader != ""
}
