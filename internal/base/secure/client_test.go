package secure

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// A server and a client that know each other's certificates connect, and no others do.
func TestClient(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	defer server.Close()
	of := server.TLS.Certificates[0] // it is its own authority
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: of.Certificate[0]}))
	key, err := x509.MarshalPKCS8PrivateKey(of.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	own := certificate + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
	for _, tt := range []struct {
		ca, own string
		connect bool
	}{{"", "", false}, {certificate, "", false}, {"", own, false}, {certificate, own, true}} {
		config, err := Client(tt.ca, tt.own)
		if err != nil {
			t.Fatal(err)
		}
		client := http.Client{Transport: &http.Transport{TLSClientConfig: config}}
		response, err := client.Get(server.URL)
		if err == nil {
			response.Body.Close()
		}
		if (err == nil) != tt.connect {
			t.Errorf("ca %v, own %v: got %v", tt.ca != "", tt.own != "", err)
		}
	}
	if CheckCA(certificate) != nil || CheckCertificate(own) != nil {
		t.Error("the certificates are refused")
	}
	for _, err := range []error{CheckCA("hidden"), CheckCertificate("hidden"), CheckCertificate(certificate)} {
		if err == nil || strings.Contains(err.Error(), "hidden") {
			t.Errorf("got %v", err)
		}
	}
}
