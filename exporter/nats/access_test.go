package nats

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/weir-relay/weir/exporter"
)

// password is a secret that changes.
type password struct{ text string }

func (p *password) Text() string                   { return p.text }
func (*password) IsSet() bool                      { return true }
func (*password) Require(func(string) error) error { return nil }

// A refused password or a missing permission pauses the lane at once, and costs no item an attempt. A new password works without a
// restart.
func TestPermissions(t *testing.T) {
	b := start(t, `authorization {users: [
		{user: admin, password: admin}
		{user: weir, password: right-password}
		{user: reader, password: right-password, permissions: {publish: {allow: ["$JS.API.STREAM.INFO.USAGE"]}}}
	]}`, nats.UserInfo("admin", "admin"))
	b.stream(t, nil)
	secret := &password{"wrong-password"}
	s := b.settings()
	s.User, s.Password = "weir", exporter.SecretFrom(secret)
	e := connect(t, s)
	if o := deliver(t, e, newItem("1"), "unauthorized"); strings.Contains(o.Detail, secret.text) {
		t.Errorf("the outcome has the password in it: %+v", o)
	}
	secret.text = "right-password"
	deliver(t, e, newItem("1"), "")

	s.User, s.Subject, s.Timeout = "reader", "usage.all", time.Hour
	if o := deliver(t, connect(t, s), newItem("2"), "unauthorized"); !strings.Contains(o.Detail, "usage.all") {
		t.Errorf("the outcome doesn't say what is forbidden: %+v", o)
	}
}

// The server and weir check each other's certificates.
func TestTLS(t *testing.T) {
	https := httptest.NewTLSServer(nil) // for its certificate, which is its own authority
	defer https.Close()
	pair := https.TLS.Certificates[0]
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Certificate[0]}))
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	own := certificate + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	file := filepath.Join(t.TempDir(), "server.pem")
	if err := os.WriteFile(file, []byte(own), 0o600); err != nil {
		t.Fatal(err)
	}
	b := start(t, fmt.Sprintf(`tls {cert_file: %q, key_file: %[1]q}, allow_non_tls: true`, file)) // the test's own client has no TLS
	b.stream(t, nil)
	s := b.settings()
	s.Servers[0] = strings.Replace(s.Servers[0], "nats:", "tls:", 1)
	deliver(t, connect(t, s), newItem("1"), "unreachable") // the system doesn't know the authority
	s.CA = exporter.NewSecret(certificate)
	deliver(t, connect(t, s), newItem("1"), "unreachable") // the server wants a certificate
	s.Certificate = exporter.NewSecret(own)
	deliver(t, connect(t, s), newItem("1"), "")
}

// A server whose users have JWTs takes a credentials file as it is.
func TestCredentials(t *testing.T) {
	operator, trusted := pair(t, nkeys.CreateOperator)
	account, name := pair(t, nkeys.CreateAccount)
	_, system := pair(t, nkeys.CreateAccount)
	user, id := pair(t, nkeys.CreateUser)
	accounts := ""
	for _, public := range []string{name, system} {
		claims := jwt.NewAccountClaims(public)
		if public == name {
			claims.Limits.JetStreamLimits = jwt.JetStreamLimits{DiskStorage: -1, Streams: -1, Consumer: -1}
		}
		accounts += fmt.Sprintf("%s: %q\n", public, encode(t, claims, operator))
	}
	seed, err := user.Seed()
	if err != nil {
		t.Fatal(err)
	}
	file, err := jwt.FormatUserConfig(encode(t, jwt.NewUserClaims(id), account), seed)
	if err != nil {
		t.Fatal(err)
	}
	config := fmt.Sprintf("trusted: %q\nsystem_account: %q\nresolver: MEMORY\nresolver_preload {\n%s}", trusted, system, accounts)
	b := start(t, config, nats.UserCredentialBytes(file))
	b.stream(t, nil)
	s := b.settings()
	deliver(t, connect(t, s), newItem("1"), "unauthorized")
	s.Credentials = exporter.NewSecret(strings.TrimSpace(string(file))) // as it is read
	deliver(t, connect(t, s), newItem("1"), "")
}

func pair(t *testing.T, create func() (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
	t.Helper()
	keys, err := create()
	if err != nil {
		t.Fatal(err)
	}
	public, err := keys.PublicKey()
	if err != nil {
		t.Fatal(err)
	}
	return keys, public
}

func encode(t *testing.T, claims jwt.Claims, by nkeys.KeyPair) string {
	t.Helper()
	text, err := claims.Encode(by)
	if err != nil {
		t.Fatal(err)
	}
	return text
}
