package connect

import (
	"cmp"
	"crypto/tls"
	"net/url"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
)

// files is what the password file and the certificates of a connection string had at one time.
type files struct {
	config *pgconn.Config

	// client is the client's certificate with its key. The driver keeps none: it reads both files in each handshake. It
	// is nil if there is no certificate, if its key is encrypted, or if the connection string doesn't name it.
	client []tls.Certificate
}

// rereadFiles gives config the password and the certificates that their files have now. While those can't be used, as in
// the middle of a renewal, it gets the last ones that could.
func (s *server) rereadFiles(config *pgconn.Config) {
	fresh, err := pgconn.ParseConfig(s.url)
	if err == nil {
		requireTLS(fresh, s.url)
		s.files.Store(&files{config: fresh, client: clientCertificate(s.url)})
		replace(config, fresh)
		return
	}
	last := s.files.Load()
	if last == nil {
		return
	}
	replace(config, last.config)
	if config.TLSConfig != nil {
		config.TLSConfig.Certificates = last.client
	}
	for _, fallback := range config.Fallbacks {
		if fallback.TLSConfig != nil {
			fallback.TLSConfig.Certificates = last.client
		}
	}
}

// replace makes config a copy of fresh, except for the role, the database, and what parse and newServer have set.
// Taking only the TLS configurations would lose the client's certificate, which the driver keeps in a private field.
func replace(config, fresh *pgconn.Config) {
	next := fresh.Copy()
	next.User = config.User
	next.Database = config.Database
	next.RuntimeParams = config.RuntimeParams
	next.ConnectTimeout = config.ConnectTimeout
	next.DialFunc = config.DialFunc
	next.OnPgError = config.OnPgError
	*config = *next
}

// clientCertificate reads the client's certificate and key that a connection string names. It returns nil if it can't.
func clientCertificate(connString string) []tls.Certificate {
	pair, err := tls.LoadX509KeyPair(parameter(connString, "sslcert"), parameter(connString, "sslkey"))
	if err != nil {
		return nil
	}
	return []tls.Certificate{pair}
}

// keywordValue matches a keyword of a connection string, and its value with or without quotes.
var keywordValue = regexp.MustCompile(`(\w+)\s*=\s*(?:'((?:[^'\\]|\\.)*)'|(\S*))`)

// parameter returns the value of a keyword in a connection string of either form, or "".
func parameter(connString, keyword string) string {
	if strings.HasPrefix(connString, "postgres://") || strings.HasPrefix(connString, "postgresql://") {
		_, query, _ := strings.Cut(connString, "?")
		values, _ := url.ParseQuery(query) // it returns the pairs that are valid
		return values.Get(keyword)
	}
	var value string
	for _, pair := range keywordValue.FindAllStringSubmatch(connString, -1) {
		if pair[1] == keyword {
			value = cmp.Or(pair[2], pair[3])
		}
	}
	return value
}
