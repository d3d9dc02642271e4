package pgtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Certificates are the files with which a server and its clients prove themselves to each other.
type Certificates struct {
	// URL leads to the database postgres, checks the server's certificate, and logs in with the client's.
	URL string
	// ClientKey is the name of the client's key file.
	ClientKey string

	server *postgres.Cluster
	client string // folder
}

// certified is the superuser who can log in only with a certificate.
const certified = "certified"

// Certify turns on TLS in a server, and adds a role of which the server demands a certificate.
func Certify(t testing.TB, server *postgres.Cluster) *Certificates {
	t.Helper()
	admin, err := connect.Direct(t.Context(), server.URL("postgres"), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close(t.Context())
	if _, err := admin.Exec(t.Context(), "CREATE ROLE "+certified+" LOGIN SUPERUSER"); err != nil {
		t.Fatal(err)
	}

	c := &Certificates{server: server, client: t.TempDir()}
	c.ClientKey = filepath.Join(c.client, "client.key")
	u, err := url.Parse(server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.User(certified)
	query := u.Query()
	query.Del("require_auth")
	query.Set("sslmode", "verify-full")
	query.Set("sslrootcert", filepath.Join(c.client, "root.crt"))
	query.Set("sslcert", filepath.Join(c.client, "client.crt"))
	query.Set("sslkey", c.ClientKey)
	u.RawQuery = query.Encode()
	c.URL = u.String()
	c.Renew(t)

	rules := "hostssl all " + certified + " all cert\nhost all all all scram-sha-256\n"
	if err := server.WriteFile("pg_hba.conf", []byte(rules)); err != nil {
		t.Fatal(err)
	}
	if err := server.Set(t.Context(), "ssl", "on"); err != nil { // rereads the rules
		t.Fatal(err)
	}
	return c
}

// OpenUnpooled is like Open, but never connects through PgBouncer, which can't pass a client's certificate on.
func OpenUnpooled(t testing.TB, url string) *connect.Pool {
	t.Helper()
	pool, err := connect.Open(t.Context(), url, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// Renew replaces all files by ones that the old ones don't trust, on both sides. Open connections stay.
func (c *Certificates) Renew(t testing.TB) {
	t.Helper()
	certificate, key, err := selfSigned()
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string][]byte{"root.crt": certificate, "client.crt": certificate, "client.key": key} {
		if err := os.WriteFile(filepath.Join(c.client, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, text := range map[string][]byte{"server.crt": certificate, "server.key": key} {
		if err := c.server.WriteFile(name, text); err != nil {
			t.Fatal(err)
		}
	}
	for _, setting := range [][2]string{{"ssl_ca_file", "server.crt"}, {"ssl", "on"}} {
		if err := c.server.Set(t.Context(), setting[0], setting[1]); err != nil {
			t.Fatal(err)
		}
	}
}

// selfSigned returns a certificate that is its own authority, and its key. It names 127.0.0.1 and the role certified.
func selfSigned() (certificate, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: certified, SerialNumber: rand.Text()},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
		IsCA:                  true,
		BasicConstraintsValid: true,
	}
	signed, err := x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private)
	if err != nil {
		return nil, nil, err
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(private)
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded}), err
}
