package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
)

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
		wrong.Check(!taken, at+".listen", "%s is also used by another of weir's listeners: "+
			"give the console an address of its own", s.Listen)
		wrong.Check(setting.Loopback(host) || s.CertificateFile != "" || len(s.Proxy.Addresses) > 0, at+".listen",
			"other machines can reach %s, and sign-in tokens would cross the network unencrypted: "+
				"set http.console.certificate_file and key_file, or http.console.proxy.addresses", s.Listen)
		wrong.Check(setting.Loopback(host) || s.HasUsers(), at+".users", "is missing: "+
			"other machines can reach the console, so set users, users_file or proxy.user_header")
	}
	wrong.Check(basePath.MatchString(s.BasePath), at+".base_path", "%s is not a path: begin and end it with a slash, as in /ops/weir/", s.BasePath)
	checkError(wrong, at+".users", c.learnUsers(s.Users))
	wrong.Check((s.CertificateFile == "") == (s.KeyFile == ""), at+".key_file", "and http.console.certificate_file need each other: set both")
	for _, address := range s.Proxy.Addresses {
		network, err := parseNetwork(address)
		wrong.Check(err == nil, at+".proxy.addresses", "%s is not an IP address or network: write it like 10.0.4.0/24", address)
		wrong.Check(network.Bits() != 0 || s.Proxy.UserHeader == "", at+".proxy.addresses", "%s covers all addresses, "+
			"so anybody could sign in under any name: list only the proxy's addresses", address)
	}
	wrong.Check(s.Proxy.UserHeader == "" || len(s.Proxy.Addresses) > 0, at+".proxy.addresses", "is missing, "+
		"so anybody could sign in by sending the header in proxy.user_header: list the proxy's addresses")
	for _, key := range s.Redact {
		wrong.Check(!slices.Contains([]string{"customer", "meter", "value", "timestamp"}, key), at+".redact",
			"%s can't be hidden, because the console needs it to show what is billed: remove it from this list",
			setting.Text(key))
	}
	checkError(wrong, at+".database_url", c.connection(s.DatabaseURL))
}

// ConsoleUsers returns the lines of http.console.users, or of its file.
func (c *Config) ConsoleUsers() (*Rotating, error) {
	s := &c.HTTP.Console
	users, err := c.rotating(s.Users, "http.console.users_file", s.UsersFile, c.learnUsers)
	if err != nil || users.read == nil {
		return users, err
	}
	read := users.read
	users.read = func() (Secret, error) {
		found, err := read()
		if errors.Is(err, errEmpty) { // the last user was removed
			return "", nil
		}
		return found, err
	}
	return users, nil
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
			return fmt.Errorf("line %d is not a user: write a name, a role (read or operate), "+
				"and a token of 32 characters or more", i+1)
		}
	}
	seen := map[Secret]bool{}
	for _, u := range s.Users() {
		c.secrets.Add(u.Token.Reveal())
		if seen[u.Token] {
			return errors.New("two lines have the same token, so the audit log couldn't tell these users apart: " +
				"give each user a token of their own")
		}
		seen[u.Token] = true
	}
	return nil
}

// ConsoleCertificate returns the console's certificate and its key in one text, as PEM. While only one of the two files has
// been replaced, the old pair stays in use.
func (c *Config) ConsoleCertificate() (*Rotating, error) {
	s := &c.HTTP.Console
	return newRotating(func() (Secret, error) {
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
	})
}
