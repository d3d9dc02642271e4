package kafka

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/weir-relay/weir/internal/base/secure"
	"github.com/weir-relay/weir/internal/base/setting"
)

const (
	// connectTime limits connecting to an address, and then the TLS handshake.
	connectTime = 5 * time.Second
	// reachTime limits a question that may have to look up a name first, which takes 5 seconds if a name server is dead.
	reachTime = 2 * connectTime
)

// open opens a connection to a broker.
func (e *Exporter) open(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := e.dial(ctx, network, address)
	if err != nil || !e.settings.encrypts(address) {
		return c, err
	}
	config, err := secure.Client(e.settings.CA.Reveal(), e.settings.Certificate.Reveal())
	if err == nil {
		config.ServerName, _, err = net.SplitHostPort(address)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	encrypted := tls.Client(c, config)
	if err := encrypted.HandshakeContext(ctx); err != nil {
		c.Close()
		if e.settings.TLS == nil && !errors.As(err, new(*tls.CertificateVerificationError)) {
			// The client would replace a wrapped io.EOF by its own words.
			err = fmt.Errorf("the broker doesn't use TLS: turn it on at the broker, or set tls: false if you trust the network (%v)", err)
		}
		return nil, err
	}
	return encrypted, nil
}

// encrypts reports whether connections to a broker use TLS. Each broker is judged by itself, since one on this host may
// name others.
func (s *Settings) encrypts(address string) bool {
	if s.TLS != nil {
		return *s.TLS
	}
	return s.hasCertificates() || s.SASL != "none" && remote(address)
}

func (s *Settings) hasCertificates() bool { return s.CA.IsSet() || s.Certificate.IsSet() }

// remote reports whether an address is on another host than this one.
func remote(address string) bool {
	host, _, err := net.SplitHostPort(address)
	return err == nil && !setting.Loopback(host)
}

// mechanism returns how to log in, or nil. It asks for the credentials at each login.
func (s *Settings) mechanism() sasl.Mechanism {
	word := func(context.Context) (scram.Auth, error) {
		return scram.Auth{User: s.User, Pass: s.Password.Reveal()}, nil
	}
	switch s.SASL {
	case "plain":
		return plain.Plain(func(context.Context) (plain.Auth, error) {
			return plain.Auth{User: s.User, Pass: s.Password.Reveal()}, nil
		})
	case "scram_sha_256":
		return scram.Sha256(word)
	case "scram_sha_512":
		return scram.Sha512(word)
	case "oauthbearer":
		return oauth.Oauth(s.bearer)
	case "aws_msk_iam":
		return newIAMLogin(s.Brokers[0])
	}
	return nil
}

func (s *Settings) bearer(context.Context) (oauth.Auth, error) {
	extensions := map[string]string{}
	for _, extension := range s.TokenExtensions {
		name, value, _ := strings.Cut(extension, "=")
		extensions[name] = value
	}
	return oauth.Auth{Token: s.Token.Reveal(), Extensions: extensions}, nil
}

// credentials names what weir logs in with, for a person who has to check it.
func (s *Settings) credentials() string {
	switch s.SASL {
	case "oauthbearer":
		return "token, which may have expired"
	case "aws_msk_iam":
		return "AWS's credentials, their policy and AWS_REGION"
	}
	return "user and password"
}
