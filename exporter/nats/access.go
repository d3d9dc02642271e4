package nats

import (
	"errors"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/weir-relay/weir/internal/base/secure"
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
	if !s.CA.IsSet() && !s.Certificate.IsSet() {
		return options, nil // encrypted if the server or its address says so
	}
	config, err := secure.Client(s.CA.Reveal(), s.Certificate.Reveal())
	return append(options, nats.Secure(config)), err
}

func checkCredentials(text string) error {
	jwt, err := nkeys.ParseDecoratedJWT([]byte(text))
	if _, seedless := nkeys.ParseDecoratedUserNKey([]byte(text)); err != nil || jwt == "" || seedless != nil {
		return errors.New("has no user's JWT and seed: use the whole file that nsc generate creds prints")
	}
	return nil
}
