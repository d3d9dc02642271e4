package kafka

import (
	"errors"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/exporter/internal/valid"
	"github.com/weir-relay/weir/internal/base/setting"
)

// Type makes lanes of type kafka.
func Type() exporter.Type {
	return exporter.Type{Name: "kafka", Settings: func() exporter.Settings { return Defaults() }}
}

// Settings say where a lane's items go, and how weir proves who it is.
type Settings struct {
	// Addresses of some brokers, as host:port. weir finds the others through them. Give all relays the same list.
	// Required.
	Brokers []string `yaml:"brokers"`
	// Topic to which items are sent. It must exist. {kind} stands for the item's subject_kind, as in billing.{kind}. Required.
	Topic string `yaml:"topic"`
	// The values of subject_kind that may replace {kind} in the name of the topic, subject or queue. Items of other
	// kinds are quarantined (set aside unsent).
	Kinds []string `yaml:"kinds"`
	// Whether to connect with TLS. auto: use TLS if ca or certificate is set. If only sasl is set, use TLS for each
	// broker on another host.
	TLS *bool `yaml:"tls"`
	// CA certificates with which weir verifies the server, as PEM. Empty: those that this machine trusts.
	CA exporter.Secret `yaml:"ca"`
	// weir's client certificate and its key, as PEM, if the server asks for one.
	Certificate exporter.Secret `yaml:"certificate"`
	// SASL mechanism by which weir logs in. oauthbearer needs token. aws_msk_iam uses the credentials that AWS's SDK
	// finds. The other mechanisms need user and password.
	SASL string `yaml:"sasl" oneof:"none plain scram_sha_256 scram_sha_512 oauthbearer aws_msk_iam"`
	// User for sasl.
	User string `yaml:"user"`
	// Password for sasl.
	Password exporter.Secret `yaml:"password"`
	// Token for oauthbearer. weir doesn't fetch or renew tokens, so keep a fresh one in token_file.
	Token exporter.Secret `yaml:"token"`
	// SASL extensions that go with the token, each as name=value.
	TokenExtensions []string `yaml:"token_extensions"`
	// Whether to send an item again if an earlier attempt may have arrived. Consumers must then ignore identifiers that
	// they have seen. false: the item becomes uncertain instead, and you decide whether to send it again.
	Repeat bool `yaml:"repeat"`
	// Maximum size of a message, before compression. The topic's max.message.bytes must allow that size. An item with a
	// larger message is rejected, or quarantined if its payload is an envelope (see envelopes).
	MaxMessage int64 `yaml:"max_message"`
	// Maximum number of items in one call.
	Batch int `yaml:"batch"`
	// Maximum number of calls in flight. weir never uses all of them for one broker, so that the lane goes on if a
	// broker hangs.
	Concurrency int `yaml:"concurrency"`
	// How long one call may take.
	Timeout time.Duration `yaml:"timeout"`

	exporter.MessageSettings
}

var _ exporter.Doubtful = (*Settings)(nil)

// Defaults returns settings that lack only the brokers and the topic.
func Defaults() *Settings {
	return &Settings{SASL: "none", Repeat: true, MaxMessage: 1 << 20, Batch: 500, Concurrency: 4, Timeout: 15 * time.Second}
}

// topics matches the names that Kafka allows.
var topics = regexp.MustCompile(`^[a-zA-Z0-9._-]{1,249}$`)

// route returns the rule for the items' topics.
func (s *Settings) route() route.Rule { return route.Rule{Pattern: s.Topic, Kinds: s.Kinds} }

// messages returns what makes the lane's messages. Kafka reserves no headers, and limits only the size of the whole record.
func (s *Settings) messages() envelope.Lane {
	return envelope.Lane{Settings: s.MessageSettings, Rules: envelope.Rules{Destination: "Kafka"}}
}

// Allows reports whether the lane sends items of a subject_kind.
func (s *Settings) Allows(kind string) bool { return s.route().Allows(kind) }

// Validate implements exporter.Settings.
func (s *Settings) Validate() error {
	var wrong valid.Problems
	wrong.Check(len(s.Brokers) > 0, "brokers", "is missing: set the address of at least one broker, host:port")
	for _, b := range s.Brokers {
		host, port, err := net.SplitHostPort(b)
		wrong.Check(err == nil && host != "" && port != "", "brokers", "%s is not an address: write host:port", b)
	}
	wrong.Check(s.Topic != "", "topic", "is missing: set the topic to which items are sent")
	s.route().Validate(&wrong.Problems, "topic")
	for _, topic := range s.route().Names() {
		wrong.Check(topic == "" || topics.MatchString(topic), "topic", "%s is not a topic: use letters, digits, '.', '_' and '-'", topic)
	}
	wrong.Certificates(s.CA, s.Certificate)
	wrong.Check(s.TLS == nil || *s.TLS || !s.hasCertificates(), "tls", "is false, but ca or certificate is set: "+
		"remove tls: false, or remove those settings")
	s.validateLogin(&wrong)
	wrong.Check(s.MaxMessage >= 1<<10 && s.MaxMessage <= 100<<20, "max_message", "%d: must be from 1KiB to 100MiB", s.MaxMessage)
	wrong.Check(s.Batch > 0, "batch", "%d: must be at least 1", s.Batch)
	wrong.Check(s.Concurrency > 0, "concurrency", "%d: must be at least 1", s.Concurrency)
	s.messages().Validate(&wrong.Problems)
	return wrong.Err()
}

// tokenExtension matches an extension as in RFC 7628, section 3.1.
var tokenExtension = regexp.MustCompile(`^[A-Za-z]+=[ -~]+$`)

func (s *Settings) validateLogin(wrong *valid.Problems) {
	wrong.Word("sasl", s.SASL, "none", "plain", "scram_sha_256", "scram_sha_512", "oauthbearer", "aws_msk_iam")
	oauth := s.SASL == "oauthbearer"
	if oauth || s.SASL == "aws_msk_iam" {
		wrong.Check(s.User == "" && !s.Password.IsSet(), "sasl", "%s takes no user or password: remove them", s.SASL)
	} else {
		wrong.Check((s.SASL != "none") == (s.User != ""), "user", "needs sasl, and sasl needs a user: set both or none")
		wrong.Check((s.SASL != "none") == s.Password.IsSet(), "password", "needs sasl, and sasl needs a password: set both or none")
	}
	wrong.Check(!oauth || s.Token.IsSet(), "token", "is missing: set token_file to a file that always has a fresh token")
	wrong.Check(oauth || !s.Token.IsSet() && len(s.TokenExtensions) == 0, "sasl", "%s takes no token: write oauthbearer, or remove token and token_extensions", s.SASL)
	wrong.Secret("token", s.Token, func(token string) error {
		if !valid.Visible(token) || strings.Contains(token, `"`) {
			return errors.New("is not a token: write only the access token, without Bearer, quotes or JSON around it")
		}
		return nil
	})
	for _, extension := range s.TokenExtensions {
		wrong.Check(tokenExtension.MatchString(extension) && !strings.HasPrefix(extension, "auth="), "token_extensions",
			"%s is not an extension: write name=value, with a name of letters other than auth", extension)
	}
}

// Warnings implements exporter.Doubtful.
func (s *Settings) Warnings() error {
	var doubts setting.Problems
	exposed := slices.ContainsFunc(s.Brokers, func(b string) bool { return remote(b) && !s.encrypts(b) })
	doubts.Check(!exposed, "tls", "isn't true: items, and any password, are sent to the brokers unencrypted")
	return doubts.Err()
}

// New implements exporter.Settings.
func (s *Settings) New(exporter.Lane) (exporter.Exporter, error) { return New(*s) }
