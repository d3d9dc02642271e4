package metronome

import (
	"errors"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/valid"
	"github.com/weir-relay/weir/internal/delivery/provider"
)

// Type makes lanes of type metronome.
func Type() exporter.Type {
	return exporter.Type{Name: "metronome", Settings: func() exporter.Settings { return Defaults() }}
}

// Settings describe an environment of Metronome to which a lane reports usage.
type Settings struct {
	// API token. Required. Prefer token_file or the environment to the settings file.
	Token exporter.Secret `yaml:"token"`
	// Mode of the items that the lane sends: live if the token is for production, test if it is for a sandbox. Required, since
	// a token doesn't show which it is for.
	Mode string `yaml:"mode"`
	// Address of Metronome's API.
	URL string `yaml:"url"`
	// Maximum number of calls in flight, each with up to 100 events.
	Concurrency int `yaml:"concurrency"`
	// How long one call may take.
	Timeout time.Duration `yaml:"timeout"`
	// How long the lane waits if the provider asks for fewer calls and doesn't say for how long.
	RateLimitDelay time.Duration `yaml:"rate_limit_delay"`
}

var _ interface {
	exporter.Doubtful
	exporter.Forgetful
} = (*Settings)(nil)

// Defaults returns settings that lack only the token and its mode.
func Defaults() *Settings {
	return &Settings{URL: "https://api.metronome.com", Concurrency: 8, Timeout: 30 * time.Second, RateLimitDelay: 30 * time.Second}
}

// Validate implements exporter.Settings. The token may be missing: commands that send nothing don't need it.
func (s *Settings) Validate() error {
	var wrong valid.Problems
	wrong.Secret("token", s.Token, checkToken)
	wrong.Check(s.Mode == "live" || s.Mode == "test", "mode", "must be live, if the token is for production, or test, if it is for a sandbox")
	u, bare := valid.URL(s.URL, "https", "http")
	bare = bare && strings.TrimSuffix(s.URL, "/") == u.Scheme+"://"+u.Host
	wrong.Check(bare, "url", "is not the address of an API: write https://host, without a path")
	wrong.Check(s.Concurrency > 0, "concurrency", "%d: must be at least 1", s.Concurrency)
	return wrong.Err()
}

func checkToken(text string) error {
	if !valid.Visible(text) {
		return errors.New("is not a token: write it without Bearer, spaces or line ends")
	}
	return nil
}

// Warnings implements exporter.Doubtful.
func (s *Settings) Warnings() error {
	var doubts valid.Problems
	doubts.Encrypted("url", s.URL, "http", "the token is")
	return doubts.Err()
}

// Remembers implements exporter.Forgetful.
func (*Settings) Remembers() time.Duration { return provider.Metronome.Remembers }

// New implements exporter.Settings.
func (s *Settings) New(exporter.Lane) (exporter.Exporter, error) { return New(*s) }
