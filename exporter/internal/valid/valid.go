// Package valid has the checks of settings that several exporters share.
package valid

import (
	"net/url"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/secure"
	"github.com/weir-relay/weir/internal/base/setting"
)

// Problems collects what is wrong with the settings of a lane.
type Problems struct{ setting.Problems }

// Secret checks a secret, now and whenever its file changes.
func (p *Problems) Secret(path setting.Path, s exporter.Secret, check func(string) error) {
	err := s.Require(check)
	p.Check(err == nil, path, "%v", err)
}

// Certificates checks the settings ca and certificate.
func (p *Problems) Certificates(ca, own exporter.Secret) {
	p.Secret("ca", ca, secure.CheckCA)
	p.Secret("certificate", own, secure.CheckCertificate)
}

// Encrypted adds a problem if an address of another machine has the scheme plain. what is as in "the token is".
func (p *Problems) Encrypted(path setting.Path, address, plain string, what setting.Text) {
	if u, ok := URL(address, plain); ok {
		p.Check(setting.Loopback(u.Hostname()), path, "%s sent to %s unencrypted: use %ss",
			what, setting.Text(u.Host), setting.Text(plain))
	}
}

// URL parses an address, and reports whether it has a host, one of the schemes, and no fragment.
func URL(address string, schemes ...string) (*url.URL, bool) {
	u, err := url.Parse(address)
	return u, err == nil && u.Host != "" && u.Fragment == "" && slices.Contains(schemes, u.Scheme)
}

// Visible reports whether a text has only ASCII characters other than spaces and control characters.
func Visible(text string) bool {
	return !strings.ContainsFunc(text, func(r rune) bool { return r <= ' ' || r > '~' })
}
