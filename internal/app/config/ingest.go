package config

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/billing/ingest"
)

// Ingest says how weir takes usage over HTTP.
type Ingest struct {
	// Address on which weir accepts usage as CloudEvents, at POST /v1/events. Whoever has a token may record usage of
	// any tenant, unless the token is limited to some. So let requests come through a proxy that speaks HTTPS, or over
	// a network that you trust. off: no listener.
	Listen string `yaml:"listen"`
	// Token that clients must send, of 32 characters or more. Make one with openssl rand -hex 32. For several tokens,
	// put each on its own line. To limit a token to the usage of some tenants, write tenants=acme,globex after it.
	Token Secret `yaml:"token"`
	// File that holds the tokens. Use it instead of token. weir reads it again when it changes, so you can add a token,
	// let the clients use it, and then remove the old one.
	TokenFile     string `yaml:"token_file"`
	ingest.Config `yaml:",inline"`
}

func (c *Config) validateIngest(wrong *setting.Problems) {
	const at = setting.Path("usage.ingest")
	i := &c.Usage.Ingest
	wrong.Add(at, i.Validate())
	checkAddress(wrong, at+".listen", i.Listen)
	wrong.Check(i.Listen == "" || i.Listen != c.HTTP.Listen && i.Listen != c.HTTP.Webhooks, at+".listen", "%s is also http.listen or http.webhooks: use an address of its own", i.Listen)
	wrong.Check(i.Listen == "" || i.Token != "" || i.TokenFile != "", at+".token", "is missing: "+
		"usage.ingest.listen is set, so set token or token_file too")
	checkError(wrong, at+".token", c.learnTokens(i.Token))
}

// IngestTokens returns the tokens of usage.ingest: token, or the contents of token_file.
func (c *Config) IngestTokens() (*Rotating, error) {
	i := &c.Usage.Ingest
	return c.rotating(i.Token, "usage.ingest.token_file", i.TokenFile, c.learnTokens)
}

// tokenShape matches a token, and perhaps the tenants to which it is limited. Shorter ones could be guessed.
var tokenShape = regexp.MustCompile(`^[!-~]{32,}( tenants=[^\s,]+(,[^\s,]+)*)?$`)

// learnTokens checks tokens, and keeps each out of logs without the tenants that follow it.
func (c *Config) learnTokens(s Secret) error {
	for _, line := range s.Lines() {
		token, _, _ := strings.Cut(line, " ")
		c.secrets.Add(token)
	}
	for i, token := range s.Lines() {
		if !tokenShape.MatchString(token) {
			return fmt.Errorf("line %d is not a token: use 32 characters or more of ASCII, without spaces. "+
				"To limit the token to some tenants, add a space and tenants=NAME,NAME", i+1)
		}
	}
	return nil
}
