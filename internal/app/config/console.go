package config

import (
	"net/netip"
	"slices"
	"time"
)

// Console says where the web console listens, and who may use it.
type Console struct {
	// Address of the console. One that other machines can reach needs certificate_file or proxy.addresses. off: weir run
	// serves no console, and weir console uses 127.0.0.1:9465.
	Listen string `yaml:"listen"`
	// Path below which the console lies, such as /ops/weir/.
	BasePath string `yaml:"base_path"`
	// Host names by which browsers reach the console, besides localhost and IP addresses. It refuses all others.
	Hosts []string `yaml:"hosts"`
	// Who may sign in. Each line has a name, the role read or operate, and a token of 32 characters or more, such as openssl
	// rand -hex 32 makes.
	Users Secret `yaml:"users"`
	// File that holds the users. Use it instead of users. weir reads it again when it changes, and ends the sessions of tokens
	// that have left it.
	UsersFile string `yaml:"users_file"`
	// File with the console's certificate, as PEM. With it, the console speaks HTTPS. weir reads it again when it changes.
	CertificateFile string `yaml:"certificate_file"`
	// File with the key of that certificate, as PEM.
	KeyFile string `yaml:"key_file"`
	Proxy   Proxy  `yaml:"proxy"`
	// Keys of payloads whose values the role read doesn't see, at any depth. With any, that role can't search or export
	// payloads.
	Redact []string `yaml:"redact"`
	// Connection string of the console, as a role that may do what operators do. Defaults to database.url.
	DatabaseURL DSN `yaml:"database_url"`
	// How long a page waits for one query. It waits ten times as long for all of them, and at least 5 seconds.
	QueryTimeout time.Duration `yaml:"query_timeout"`
}

// Proxy describes a proxy in front of the console.
type Proxy struct {
	// Addresses or networks of the proxy that speaks HTTPS for the console, such as 10.0.4.0/24. With any, the console
	// refuses requests from all others.
	Addresses []string `yaml:"addresses"`
	// Header in which the proxy names who has signed in there, such as X-Forwarded-Email. They have the role read.
	UserHeader string `yaml:"user_header"`
	// Header in which the proxy names their groups, such as X-Forwarded-Groups.
	GroupsHeader string `yaml:"groups_header"`
	// Who of them has the role operate: names, or group:NAME.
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
