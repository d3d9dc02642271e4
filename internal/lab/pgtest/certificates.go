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

	"github.com/weir-relay/weir/internal/lab/postgres"
)

// Certificates are the files with which a server and its clients prove themselves to each other.
type Certificates struct {
	// URL leads to the database postgres, checks the server's certificate, and presents the client's.
	URL string
	// ClientKey is the name of the client's key file.
	ClientKey string

	server *postgres.Cluster
	client string // folder
}

// Certify turns on TLS in a server.
func Certify(t testing.TB, server *postgres.Cluster) *Certificates {
	t.Helper()
	c := &Certificates{server: server, client: t.TempDir()}
	c.ClientKey = filepath.Join(c.client, "client.key")
	u, err := url.Parse(server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	query := u.Query()
	query.Set("sslmode", "verify-full")
	query.Set("sslrootcert", filepath.Join(c.client, "root.crt"))
	query.Set("sslcert", filepath.Join(c.client, "client.crt"))
	query.Set("sslkey", c.ClientKey)
	u.RawQuery = query.Encode()
	c.URL = u.String()
	c.Renew(t)
	return c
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

// selfSigned returns a certificate for 127.0.0.1 that is its own authority, and its key.
func selfSigned() (certificate, key []byte, err error) {
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: rand.Text()},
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
