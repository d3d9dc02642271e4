package config

import (
	"log/slog"
	"strings"

	"github.com/weir-relay/weir/exporter"
)

// Secret is the text of a secret setting. When it is printed, it is redacted as an exporter.Secret is. Reveal returns all of it.
type Secret string

// Reveal returns the secret itself.
func (s Secret) Reveal() string { return string(s) }

// String redacts the secret.
func (s Secret) String() string { return exporter.NewSecret(string(s)).String() }

// GoString returns String, so that %#v redacts too.
func (s Secret) GoString() string { return s.String() }

// LogValue returns String.
func (s Secret) LogValue() slog.Value { return slog.StringValue(s.String()) }

// MarshalText returns String.
func (s Secret) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// Lines returns the secrets of one that holds several, each on a line.
func (s Secret) Lines() []string {
	var all []string
	for line := range strings.Lines(strings.TrimSpace(string(s))) {
		all = append(all, strings.TrimSpace(line))
	}
	return all
}
