// Package secure makes TLS configurations of the certificates in settings. Its errors don't quote them, since a text may hold a
// private key.
package secure

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
)

// Client returns the configuration for connections to servers whose certificates are from the authorities in ca, as PEM. If ca is
// empty, they are those of the system. certificate is weir's own certificate with its key, as PEM, or empty.
func Client(ca, certificate string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(ca)) {
			return nil, errors.New("has no certificate: give that of the certificate authority, as PEM")
		}
	}
	if certificate != "" {
		own, err := tls.X509KeyPair([]byte(certificate), []byte(certificate))
		if err != nil {
			return nil, errors.New("needs a certificate and its private key: put both into one text, as PEM")
		}
		config.Certificates = []tls.Certificate{own}
	}
	return config, nil
}

// CheckCA returns what is wrong with the authorities' certificates.
func CheckCA(text string) error {
	_, err := Client(text, "")
	return err
}

// CheckCertificate returns what is wrong with weir's own certificate and its key.
func CheckCertificate(text string) error {
	_, err := Client("", text)
	return err
}
