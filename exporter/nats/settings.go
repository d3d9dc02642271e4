package nats

import (
	"math"
	"net/url"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/exporter/internal/valid"
	"github.com/weir-relay/weir/internal/base/setting"
)

// Type makes lanes of type nats.
func Type() exporter.Type {
	return exporter.Type{Name: "nats", Settings: func() exporter.Settings { return Defaults() }}
}

// Settings say to which stream a lane's items go, and how to get there.
type Settings struct {
	// Addresses of servers, nats://host:4222. Name several servers of a cluster: weir connects to any of them. Required.
	Servers []string `yaml:"servers"`
	// Name of the JetStream stream. Required.
	Stream string `yaml:"stream"`
	// Subject of the messages, which must belong to the stream. {tenant_key} stands for the item's tenant, as in
	// usage.{tenant_key}, and {kind} for its subject_kind. Required.
	Subject string `yaml:"subject"`
	// The values of subject_kind that may replace {kind} in the name of the topic, subject or queue. Items of other
	// kinds are quarantined (set aside unsent).
	Kinds []string `yaml:"kinds"`
	// The stream's duplicate window: for how long it ignores a message whose identifier it has seen. weir sends nothing
	// if the stream's real window is shorter than this. This must be longer than the lane's horizon plus policy.lease.
	DuplicateWindow time.Duration `yaml:"duplicate_window"`
	// Whether all consumers ignore messages whose identifier they have seen, as they do with weir's Go package inbox.
	// weir then accepts any stream, even a work queue, and duplicate_window doesn't matter.
	ConsumersDedupe bool `yaml:"consumers_dedupe"`
	// Name of the user, if the server wants a password.
	User string `yaml:"user"`
	// Password of the user. If user is empty, this is the server's token instead.
	Password exporter.Secret `yaml:"password"`
	// Content of a credentials file, as nsc makes it: the user's JWT and seed.
	Credentials exporter.Secret `yaml:"credentials"`
	// Whether to refuse connections without TLS. auto: refuse them if an address begins with tls://, if ca or
	// certificate is set, or if weir logs in to a server on another host.
	TLS *bool `yaml:"tls"`
	// CA certificates with which weir verifies the server, as PEM. Empty: those that this machine trusts.
	CA exporter.Secret `yaml:"ca"`
	// weir's client certificate and its key, as PEM, if the server asks for one.
	Certificate exporter.Secret `yaml:"certificate"`
	// Maximum number of calls in flight, each with up to 100 messages.
	Concurrency int `yaml:"concurrency"`
	// How long one call may take.
	Timeout time.Duration `yaml:"timeout"`

	exporter.MessageSettings
}

var _ interface {
	exporter.Forgetful
	exporter.Doubtful
} = (*Settings)(nil)

// Defaults returns settings that lack the servers, the stream and the subject.
func Defaults() *Settings {
	return &Settings{DuplicateWindow: 24 * time.Hour, Concurrency: 4, Timeout: 10 * time.Second}
}

// route returns the rule for the items' subjects. Its names may still have {tenant_key} in them.
func (s *Settings) route() route.Rule { return route.Rule{Pattern: s.Subject, Kinds: s.Kinds} }

var headerRules = envelope.Rules{
	Destination: "NATS",
	Reserved:    []string{"nats-*"}, // the server obeys them: Nats-Rollup, for one, erases the stream
	MaxBytes:    56 << 10,           // JetStream takes 64 KiB
	Flaw:        envelope.HTTPFlaw,
}

// messages returns what makes the lane's messages.
func (s *Settings) messages() envelope.Lane {
	return envelope.Lane{Settings: s.MessageSettings, Rules: headerRules}
}

// Allows reports whether the lane sends items of a subject_kind.
func (s *Settings) Allows(kind string) bool { return s.route().Allows(kind) }

// Validate implements exporter.Settings.
func (s *Settings) Validate() error {
	var wrong valid.Problems
	wrong.Check(len(s.Servers) > 0, "servers", "is missing: name the servers, such as nats://host:4222")
	for _, server := range s.Servers {
		u, err := url.Parse(server)
		whole := err == nil && (u.Scheme == "nats" || u.Scheme == "tls") && u.Hostname() != "" && u.User == nil && u.Path == ""
		wrong.Check(whole, "servers", "%s is not a server: write nats://host:4222 or tls://host:4222; secrets belong in password or credentials", server)
	}
	wrong.Check(s.Stream != "", "stream", "is missing: name the JetStream stream")
	wrong.Check(s.Subject != "", "subject", "is missing: name a subject of the stream")
	s.route().Validate(&wrong.Problems, "subject")
	for _, subject := range s.route().Names() {
		wrong.Check(subject == "" || validSubject(subject), "subject",
			"%s is not a subject to send to: write words with dots between them, without wildcards; only {tenant_key} and {kind} can be filled in", subject)
	}
	wrong.Check(s.User == "" || s.Password.IsSet(), "password", "is missing, but user is set: set the user's password")
	wrong.Check(!s.Credentials.IsSet() || !s.Password.IsSet(), "credentials", "can't be used together with password: keep one of them")
	wrong.Secret("credentials", s.Credentials, checkCredentials)
	wrong.Certificates(s.CA, s.Certificate)
	wrong.Check(s.TLS == nil || *s.TLS || !s.hasCertificates(), "tls", "is false, but ca or certificate is set: "+
		"remove tls: false, or remove those settings")
	wrong.Check(s.Concurrency > 0, "concurrency", "%d: must be at least 1", s.Concurrency)
	s.messages().Validate(&wrong.Problems)
	return wrong.Err()
}

// Warnings implements exporter.Doubtful.
func (s *Settings) Warnings() error {
	var doubts setting.Problems
	for _, server := range s.Servers {
		u, err := url.Parse(server)
		if err == nil && u.Scheme == "nats" && !setting.Loopback(u.Hostname()) && !s.requiresTLS() {
			doubts.Check(false, "servers", "items are sent to %s unencrypted, unless the server refuses that: write tls:// if it can", setting.Text(u.Host))
		}
	}
	return doubts.Err()
}

// Remembers implements exporter.Forgetful.
func (s *Settings) Remembers() time.Duration {
	if s.ConsumersDedupe {
		return math.MaxInt64
	}
	return s.DuplicateWindow
}

// New implements exporter.Settings.
func (s *Settings) New(exporter.Lane) (exporter.Exporter, error) { return New(*s) }
