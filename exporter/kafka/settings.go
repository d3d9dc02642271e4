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
	// Addresses of some brokers, host:port. weir finds the others through them. Write the same ones for all relays. Required.
	Brokers []string `yaml:"brokers"`
	// Topic to which items are sent. It must exist. {kind} stands for the item's subject_kind, as in billing.{kind}. Required.
	Topic string `yaml:"topic"`
	// Each subject_kind that {kind} may stand for. Items of other kinds are quarantined.
	Kinds []string `yaml:"kinds"`
	// Whether to connect with TLS. auto: with ca or certificate, and with sasl to brokers on other hosts than this one.
	TLS *bool `yaml:"tls"`
	// Certificates of the authorities that vouch for the server, as PEM. Empty: those that this machine trusts.
	CA exporter.Secret `yaml:"ca"`
	// weir's own certificate and its key, as PEM, if the server asks for one.
	Certificate exporter.Secret `yaml:"certificate"`
	// Mechanism by which weir logs in. oauthbearer needs token, aws_msk_iam the credentials that AWS's SDK finds, and the
	// others user and password.
	SASL string `yaml:"sasl" oneof:"none plain scram_sha_256 scram_sha_512 oauthbearer aws_msk_iam"`
	// User for sasl.
	User string `yaml:"user"`
	// Password for sasl.
	Password exporter.Secret `yaml:"password"`
	// Token for oauthbearer. Keep a fresh one in its file: weir doesn't fetch tokens.
	Token exporter.Secret `yaml:"token"`
	// SASL extensions that go with the token, each as name=value.
	TokenExtensions []string `yaml:"token_extensions"`
	// Whether to send an item again if its first attempt may have arrived. Consumers must then ignore identifiers that they
	// have seen. false: the item becomes uncertain, and a person decides.
	Repeat bool `yaml:"repeat"`
	// Largest message, before compression; the topic's max.message.bytes must allow it. Items with a larger one are
	// rejected; envelopes are quarantined.
	MaxMessage int64 `yaml:"max_message"`
	// Maximum number of items in one call.
	Batch int `yaml:"batch"`
	// Maximum number of calls in flight. No broker gets all of them, so that the lane goes on if one hangs.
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
	wrong.Check(s.TLS == nil || *s.TLS || !s.hasCertificates(), "tls", "is false, but there is a certificate: remove tls, or ca and certificate")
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
