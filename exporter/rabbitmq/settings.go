package rabbitmq

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/route"
	"github.com/weir-relay/weir/exporter/internal/valid"
	"github.com/weir-relay/weir/internal/base/setting"
)

// Type makes lanes of type rabbitmq.
func Type() exporter.Type {
	return exporter.Type{Name: "rabbitmq", Settings: func() exporter.Settings { return Defaults() }}
}

// Settings say where a lane's items go.
type Settings struct {
	// Address of the server, and the virtual host: amqps://host/vhost. Required.
	URL string `yaml:"url"`
	// User as whom weir logs in. It needs the permission to write to the exchange.
	User string `yaml:"user"`
	// The user's password.
	Password exporter.Secret `yaml:"password"`
	// CA certificates with which weir verifies the server, as PEM. Empty: those that this machine trusts.
	CA exporter.Secret `yaml:"ca"`
	// weir's client certificate and its key, as PEM, if the server asks for one.
	Certificate exporter.Secret `yaml:"certificate"`
	// Exchange to which items are published. It must exist. Empty: the default exchange, whose routing key is the name of a queue.
	Exchange string `yaml:"exchange"`
	// Routing key of the items. {kind} stands for the item's subject_kind, as in billing.{kind}. Empty: each item's order_key.
	RoutingKey string `yaml:"routing_key"`
	// The values of subject_kind that may replace {kind} in routing_key. Items of other kinds are quarantined (set
	// aside unsent).
	Kinds *[]string `yaml:"kinds"` // a pointer, since programs may compare Settings
	// Address of the server's management plugin, https://host:15671. weir uses it to check whether the queues can lose
	// messages. It logs in as the lane's user, who then needs the tag management. Empty: no such check.
	ManagementURL string `yaml:"management_url"`
	// Whether to send an item again if an earlier attempt may have arrived. Consumers must then ignore identifiers that
	// they have seen. false: the item becomes uncertain instead, and you decide whether to send it again.
	Repeat bool `yaml:"repeat"`
	// Maximum number of connections. Each has one call of up to 100 items in flight.
	Concurrency int `yaml:"concurrency"`
	// How long one call may take.
	Timeout time.Duration `yaml:"timeout"`

	exporter.MessageSettings
}

var _ exporter.Doubtful = (*Settings)(nil)

// Defaults returns settings that lack the URL, and who logs in.
func Defaults() *Settings {
	return &Settings{Repeat: true, Concurrency: 4, Timeout: 15 * time.Second}
}

func (s *Settings) route() route.Rule {
	return route.Rule{Pattern: s.RoutingKey, Kinds: *cmp.Or(s.Kinds, new([]string))}
}

// maxShort is the longest name or routing key of AMQP, in bytes.
const maxShort = 255

// Allows reports whether the lane sends items of a subject_kind.
func (s *Settings) Allows(kind string) bool { return s.route().Allows(kind) }

// Validate implements exporter.Settings.
func (s *Settings) Validate() error {
	var wrong valid.Problems
	u, whole := valid.URL(s.URL, "amqps", "amqp")
	whole = whole && u.RawQuery == ""
	wrong.Check(s.URL != "", "url", "is missing: set the server's address, amqps://host/vhost")
	wrong.Check(s.URL == "" || whole, "url", "is not an address of RabbitMQ: write amqps://host/vhost")
	wrong.Check(!whole || u.User == nil, "url", "has a user in it: set user and password instead")
	wrong.Check(s.User != "", "user", "is missing: set the user as whom weir logs in")
	wrong.Check(s.Password.IsSet(), "password", "is missing: set it, or password_file")
	wrong.Certificates(s.CA, s.Certificate)
	exposed := whole && u.Scheme == "amqp" && !setting.Loopback(u.Hostname())
	expectsTLS := s.Certificate.IsSet() || s.CA.IsSet() && !strings.HasPrefix(s.ManagementURL, "https:")
	wrong.Check(!exposed || !expectsTLS, "url", "has amqp://, which sends the password unencrypted although ca or "+
		"certificate is set: write amqps://, or remove those settings")
	wrong.Check(len(s.Exchange) <= maxShort, "exchange", "is longer than %d bytes", maxShort)
	s.route().Validate(&wrong.Problems, "routing_key")
	wrong.Check(!slices.ContainsFunc(s.route().Names(), func(key string) bool { return len(key) > maxShort }), "routing_key", "is longer than %d bytes", maxShort)
	m, plain := valid.URL(s.ManagementURL, "https", "http")
	plain = plain && m.User == nil && m.RawQuery == ""
	wrong.Check(s.ManagementURL == "" || plain, "management_url", "is not an address of the management plugin: write https://host:15671, without a user")
	wrong.Check(s.Concurrency > 0, "concurrency", "%d: must be at least 1", s.Concurrency)
	s.messages().Validate(&wrong.Problems)
	return wrong.Err()
}

// Warnings implements exporter.Doubtful.
func (s *Settings) Warnings() error {
	var doubts valid.Problems
	doubts.Encrypted("url", s.URL, "amqp", "items and the password are")
	doubts.Encrypted("management_url", s.ManagementURL, "http", "the password is")
	return doubts.Err()
}

// New implements exporter.Settings.
func (s *Settings) New(exporter.Lane) (exporter.Exporter, error) { return New(*s) }
