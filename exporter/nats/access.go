package nats

import (
	"errors"
	"net/url"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/weir-relay/weir/internal/base/secure"
	"github.com/weir-relay/weir/internal/base/setting"
)

// access returns the options by which the server knows weir, and weir the server, with the secrets as they are now.
func (s *Settings) access() ([]nats.Option, error) {
	var options []nats.Option
	switch password := s.Password.Reveal(); {
	case s.Credentials.IsSet():
		options = append(options, nats.UserCredentialBytes([]byte(s.Credentials.Reveal())))
	case s.User != "":
		options = append(options, nats.UserInfo(s.User, password))
	case password != "":
		options = append(options, nats.Token(password))
	}
	if !s.requiresTLS() {
		return options, nil // encrypted if the server or its address says so
	}
	config, err := secure.Client(s.CA.Reveal(), s.Certificate.Reveal())
	return append(options, nats.Secure(config)), err
}

// requiresTLS reports whether weir insists on TLS. Otherwise the server's first, unencrypted words decide at a nats://
// address, so whoever forges those gets the password.
func (s *Settings) requiresTLS() bool {
	if s.TLS != nil {
		return *s.TLS
	}
	logsIn := s.Password.IsSet() || s.Credentials.IsSet()
	return s.hasCertificates() || logsIn && slices.ContainsFunc(s.Servers, remote)
}

func (s *Settings) hasCertificates() bool { return s.CA.IsSet() || s.Certificate.IsSet() }

// remote reports whether a server is on another host than this one.
func remote(server string) bool {
	u, err := url.Parse(server)
	return err == nil && !setting.Loopback(u.Hostname())
}

func checkCredentials(text string) error {
	jwt, err := nkeys.ParseDecoratedJWT([]byte(text))
	if _, seedless := nkeys.ParseDecoratedUserNKey([]byte(text)); err != nil || jwt == "" || seedless != nil {
		return errors.New("has no user's JWT and seed: use the whole file that nsc generate creds prints")
	}
	return nil
}
