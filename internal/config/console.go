package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/setting"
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

var (
	basePath = regexp.MustCompile(`^/([\w-]+/)*$`)
	userLine = regexp.MustCompile(`^[\w.@+-]{1,100}[ \t]+(read|operate)[ \t]+[!-~]{32,}$`)
)

func (c *Config) validateConsole(wrong *setting.Problems) {
	const at = setting.Path("http.console")
	s := &c.HTTP.Console
	checkAddress(wrong, at+".listen", s.Listen)
	if host, port, err := net.SplitHostPort(s.Listen); err == nil {
		taken := port != "0" && slices.Contains([]string{c.HTTP.Listen, c.HTTP.Webhooks, c.Usage.Ingest.Listen}, s.Listen)
		wrong.Check(!taken, at+".listen", "%s is the address of another listener too: use one of its own", s.Listen)
		wrong.Check(setting.Loopback(host) || s.CertificateFile != "" || len(s.Proxy.Addresses) > 0, at+".listen",
			"other machines can reach %s, and could read its tokens on their way: set http.console.certificate_file and key_file, or http.console.proxy.addresses", s.Listen)
		wrong.Check(setting.Loopback(host) || s.HasUsers(), at+".users", "is missing: a console that other machines can reach needs it, users_file or proxy.user_header")
	}
	wrong.Check(basePath.MatchString(s.BasePath), at+".base_path", "%s is not a path: begin and end it with a slash, as in /ops/weir/", s.BasePath)
	wrong.Check(s.Users == "" || s.UsersFile == "", at+".users_file", "can't be used together with http.console.users: keep one of them")
	err := c.learnUsers(s.Users)
	wrong.Check(err == nil, at+".users", "%v", err)
	wrong.Check((s.CertificateFile == "") == (s.KeyFile == ""), at+".key_file", "and http.console.certificate_file need each other: set both")
	for _, address := range s.Proxy.Addresses {
		network, err := parseNetwork(address)
		wrong.Check(err == nil, at+".proxy.addresses", "%s is not an IP address or network: write it like 10.0.4.0/24", address)
		wrong.Check(network.Bits() != 0 || s.Proxy.UserHeader == "", at+".proxy.addresses", "%s would let anybody claim any name: list only the proxy's addresses", address)
	}
	wrong.Check(s.Proxy.UserHeader == "" || len(s.Proxy.Addresses) > 0, at+".proxy.addresses", "is missing: without it, anybody could send proxy.user_header")
	for _, key := range s.Redact {
		wrong.Check(!slices.Contains([]string{"customer", "meter", "value", "timestamp"}, key), at+".redact", "%s is what pages show of a bill, and can't be hidden: remove it", key)
	}
	err = c.connection(s.DatabaseURL)
	wrong.Check(err == nil, at+".database_url", "%v", err)
}

func (c *Config) warnConsole(warn func(path, format string, args ...any)) {
	s := &c.HTTP.Console
	if s.Users != "" && c.Origin("http.console.users").Kind == "file" {
		warn("http.console.users", "is in the configuration file: use the environment or users_file to keep it out of backups and reviews")
	}
	warnFile("http.console.users_file", s.UsersFile, warn)
	warnFile("http.console.key_file", s.KeyFile, warn)
	if hosts := unverified(s.DatabaseURL); len(hosts) > 0 {
		warn("http.console.database_url", unprotected, strings.Join(hosts, ", "))
	}
}

// ConsoleUsers returns the lines of http.console.users, or of its file.
func (c *Config) ConsoleUsers() (*Rotating, error) {
	s := &c.HTTP.Console
	return c.rotating(s.Users, "http.console.users_file", s.UsersFile, c.learnUsers)
}

// User is a line of http.console.users.
type User struct {
	Name, Role string
	Token      Secret
}

// Users returns the users in what ConsoleUsers holds.
func (s Secret) Users() (users []User) {
	for _, line := range s.Lines() {
		if words := strings.Fields(line); userLine.MatchString(line) {
			users = append(users, User{words[0], words[1], Secret(words[2])})
		}
	}
	return users
}

// learnUsers checks the lines of users, and keeps their tokens out of logs.
func (c *Config) learnUsers(s Secret) error {
	for i, line := range s.Lines() {
		if line != "" && line[0] != '#' && !userLine.MatchString(line) {
			return fmt.Errorf("line %d is not a user: write a name, read or operate, and a token of 32 characters or more", i+1)
		}
	}
	seen := map[Secret]bool{}
	for _, u := range s.Users() {
		c.secrets.Add(u.Token.Reveal())
		if seen[u.Token] {
			return errors.New("two lines have the same token, so the record couldn't say who has acted: give each their own")
		}
		seen[u.Token] = true
	}
	return nil
}

// ConsoleCertificate returns the console's certificate and its key in one text, as PEM. While only one of the two files has
// been replaced, the old pair stays in use.
func (c *Config) ConsoleCertificate() (*Rotating, error) {
	s := &c.HTTP.Console
	read := func() (Secret, error) {
		certificate, err := readGuarded(s.CertificateFile, settingsSize)
		if err != nil {
			return "", fmt.Errorf("http.console.certificate_file %s: %w", shownPath(s.CertificateFile), reason(err))
		}
		key, err := readGuarded(s.KeyFile, settingsSize)
		if err != nil {
			return "", fmt.Errorf("http.console.key_file %s: %w", shownPath(s.KeyFile), reason(err))
		}
		if _, err := tls.X509KeyPair(certificate, key); err != nil {
			return "", errors.New("http.console.certificate_file and key_file aren't a pair: write a certificate and its key into them, as PEM")
		}
		return Secret(string(certificate) + "\n" + string(key)), nil
	}
	found, err := read()
	if err != nil {
		return nil, err
	}
	return &Rotating{read: read, current: found, looked: time.Now()}, nil
}
