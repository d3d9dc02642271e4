package config

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/ingest"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/outboxtable"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Config holds all settings.
type Config struct {
	// Name of this deployment, such as production. Relays send nothing from a database that belongs to another name, so a copy
	// that staging uses can't bill production's customers. A new installation sends nothing live without it.
	Home          string               `yaml:"home"`
	Database      Database             `yaml:"database"`
	Databases     map[string]Listed    `yaml:"databases"`
	Replication   Replication          `yaml:"replication"`
	Policy        machine.Policy       `yaml:"policy"`
	Relay         Relay                `yaml:"relay"`
	Lanes         map[string]*Lane     `yaml:"lanes"`
	Usage         Usage                `yaml:"usage"`
	Subscriptions outboxtable.Settings `yaml:"subscriptions"`
	Reconcile     Reconcile            `yaml:"reconcile"`
	Inbox         Inbox                `yaml:"inbox"`
	Retention     Retention            `yaml:"retention"`
	HTTP          HTTP                 `yaml:"http"`
	Tracing       Tracing              `yaml:"tracing"`
	Log           Log                  `yaml:"log"`

	labels      []string    // of Databases, in the order of the file
	label       string      // set by For
	replication Replication // as it was before For

	types    []exporter.Type
	settings []leaf            // in the order of the fields
	oldNames []*Error          // see OldNames
	held     []*held           // the secrets of the lanes
	file     string            // the file that was read, or ""
	driver   map[string]string // the environment variables that name files for the Postgres driver
	secrets  *redact.Secrets   // learns all secrets that are found
}

// Database says where the outbox is.
type Database struct {
	// Connection string of the database, postgres://user:password@host:port/name. It may lead through a pooler. Every command
	// that looks at items needs it.
	URL DSN `yaml:"url"`
	// Connection string of the same database for the replication stream, as a role that has REPLICATION and no grant. It must
	// be a direct connection, since poolers don't pass replication on. Defaults to database.url.
	ReplicationURL DSN `yaml:"replication_url"`
	// Maximum number of the relay's connections, besides the one of the stream.
	PoolSize int `yaml:"pool_size"`
}

// Replication says how the relay learns of new items.
type Replication struct {
	// Whether the relay reads the write-ahead log. false: it polls the table every relay.poll_interval.
	Enabled            bool `yaml:"enabled"`
	replication.Config `yaml:",inline"`
}

// Relay has the settings of the process.
type Relay struct {
	// Name of the relay in lease_owner. Empty: host name and process id.
	Owner string `yaml:"owner"`
	// Which of the databases the relay serves: those with this group. Empty: all.
	Group string `yaml:"group"`
	// How often the relay polls the table while it isn't streaming.
	PollInterval time.Duration `yaml:"poll_interval"`
	// How often the relay sweeps the whole table, in case it missed an item.
	SweepInterval time.Duration `yaml:"sweep_interval"`
	// How long a stop waits for calls in flight, and then for their outcomes to be written. Set your supervisor's stop timeout
	// to more than twice this plus 10 seconds.
	ShutdownGrace time.Duration `yaml:"shutdown_grace"`
}

// Lane sends the items of one exporter. The producer writes the lane's name into the column exporter.
type Lane struct {
	// What the lane sends to. A section of the same name has the settings for it. null accepts everything and sends nothing.
	Type string `yaml:"type" oneof:"types"`
	// Whether the receiver bills the lane's items. The lane then has the rules of a meter's lane: its items can't be
	// replayed, their identities are kept, and a pause mutes no alert. The database remembers it. Lanes for Stripe,
	// Metronome or a meter have these rules in any case.
	Bills bool `yaml:"bills"`
	// Which items wait for which. best_effort: none. per_key: an item waits for earlier ones with the same source and
	// order_key. per_source: it waits for earlier ones of the same source. stop_the_line: the whole lane sends one item at a
	// time, whatever the keys. If an item that was tried is uncertain, rejected or quarantined, the lane stops until a person
	// has resolved it. The default for a FIFO queue is per_key.
	Order machine.Order `yaml:"order" oneof:"best_effort per_key per_source stop_the_line"`
	// Replaces policy.horizon for this lane. Set it if the destination remembers identifiers for a longer or shorter time.
	Horizon time.Duration `yaml:"horizon"`
	// Which attempts the lane records for weir show. setbacks: all but a first one that is accepted, which costs nothing. all:
	// that one too, at a row for each item. off: none but those that were taken over from another relay.
	History machine.History `yaml:"history" oneof:"setbacks all off"`
	// Which items the relay removes when they are older than keep. confirmed: those that the provider's sums have confirmed.
	// accepted: also accepted and abandoned ones, for lanes in which nothing confirms. never: none.
	Remove string `yaml:"remove" oneof:"confirmed accepted never"`
	// How long an item stays after it has finished. At least 36 days for Stripe and Metronome, a day for another lane that
	// bills, and otherwise 10 minutes.
	Keep time.Duration `yaml:"keep"`
	// Whether a removed item leaves nothing behind, so that it is sent again if it is enqueued again. Not for usage.
	// Defaults to true if keep is under a day. Kafka, NATS and RabbitMQ lanes that don't bill always forget.
	ForgetIdentities bool `yaml:"forget_identities"`
	// Settings are those of the section that Type names.
	Settings exporter.Settings
}

// Usage says how weir counts the rows of weir.usage. Without meters it doesn't count them.
type Usage struct {
	// How often the relay counts new usage. Relays on one database take turns. With 1s or less, and a meter whose every
	// is under a minute, the stream also has usage counted in between.
	Interval time.Duration `yaml:"interval"`
	// How long counted rows of weir.usage are kept, for audits and questions. weir removes them by partitions, and only after it
	// has proved that they are counted.
	Keep time.Duration `yaml:"keep"`
	// How long weir.windows keeps the totals of each window after its end, at least 864h (36 days). weir removes only windows
	// whose items are finished, and what they contained stays in the audit.
	KeepWindows time.Duration `yaml:"keep_windows"`
	// The meters, by their names in weir.usage.
	Meters map[string]count.Meter `yaml:"meters"`
	// The application's tables that feed the meters, by names of your choice.
	Tables map[string]follow.Table `yaml:"tables"`
	// How relays compare those tables with what their rows were billed.
	Comparison follow.ComparisonConfig `yaml:"comparison"`
	// SQL query that says who pays. It has the columns tenant_key and customer, and may have paying, meters, exporter
	// and name. weir migrate up stores it, and relays copy its rows into weir.customers.
	CustomersQuery string `yaml:"customers_query" form:"sql"`
	// View or table of the application to read instead of usage.customers_query, with the same columns.
	CustomersFrom string `yaml:"customers_from"`
	// How long weir remembers events that were recorded with an id, so that each counts once. An older one that may be a
	// repeat waits as unbilled usage. Each event takes about 200 bytes.
	DedupeWindow time.Duration `yaml:"dedupe_window"`
	Ingest       Ingest        `yaml:"ingest"`
	Unbilled     Unbilled      `yaml:"unbilled"`
}

// Followed returns the settings that weir migrate up applies.
func (u Usage) Followed() follow.Settings {
	return follow.Settings{Tables: u.Tables, Customers: u.CustomersQuery, Meters: u.Meters}
}

// CustomersView returns the view that says who pays, or "".
func (u Usage) CustomersView() string {
	if u.CustomersQuery != "" {
		return follow.CustomersView
	}
	return u.CustomersFrom
}

// Reconcile says how weir confirms accepted items by Stripe's own sums.
type Reconcile struct {
	// Whether relays compare the items of Stripe and Metronome lanes with the provider's sums. If the key may not read
	// those, weir delivers anyway and warns. If you set this to true yourself, weir doctor fails instead.
	Enabled          bool `yaml:"enabled"`
	reconcile.Config `yaml:",inline"`
}

// Retention says when the relay removes old rows. Each lane says which of its items.
type Retention struct {
	// How often the relay removes what is old enough. It does so more often in a busy lane, and in one with a short keep.
	Interval time.Duration `yaml:"interval"`
	// How long recorded attempts stay. Those of items that are open or wait for a person stay in any case.
	History time.Duration `yaml:"history"`
}

// HTTP says where the relay listens.
type HTTP struct {
	// Address of metrics, health and status. Anybody who reaches it can see counts and lanes, and start an audit: keep it to
	// this machine or a network that you trust. off: none.
	Listen string `yaml:"listen"`
	// Address on which weir receives Stripe's webhooks. It must be reachable from the internet, through a proxy that speaks
	// HTTPS. weir serves nothing else there. off: none.
	Webhooks string  `yaml:"webhooks"`
	Console  Console `yaml:"console"`
}

// Log says what the relay logs, and how.
type Log struct {
	// Lowest level that is logged.
	Level string `yaml:"level" oneof:"debug info warn error"`
	// Format of the log, on standard error.
	Format string `yaml:"format" oneof:"text json"`
}

// defaults returns the default settings. Each package provides its own.
func defaults() *Config {
	c := &Config{
		Database:    Database{PoolSize: 8},
		Replication: Replication{true, replication.Defaults()},
		Policy:      machine.DefaultPolicy(),
		Relay:       Relay{PollInterval: time.Second, SweepInterval: 10 * time.Minute, ShutdownGrace: 30 * time.Second},
		Usage:       Usage{Interval: time.Second, Keep: 7 * 24 * time.Hour, KeepWindows: 400 * 24 * time.Hour, Comparison: follow.DefaultComparison(), DedupeWindow: 7 * 24 * time.Hour, Ingest: Ingest{Listen: "off", Config: ingest.Defaults()}},
		Reconcile:   Reconcile{Enabled: true, Config: reconcile.Defaults()},
		HTTP:        HTTP{Listen: "127.0.0.1:9464", Webhooks: "off", Console: Console{Listen: "off", BasePath: "/", QueryTimeout: 500 * time.Millisecond}},
		Tracing:     Tracing{Service: "weir", Sample: 1},
		Log:         Log{Level: "info", Format: "text"},
	}
	c.Retention = Retention{Interval: time.Hour, History: 90 * 24 * time.Hour}
	c.Replication.MaxRetainedWAL = 8 << 30
	return c
}

// Setting is one setting in effect.
type Setting struct {
	Path   string `json:"path"`
	Value  string `json:"value"` // secrets are redacted
	Origin string `json:"origin"`
}

// Settings lists all settings in the order of the reference.
func (c *Config) Settings() []Setting {
	var out []Setting
	for _, l := range c.settings {
		out = append(out, Setting{l.path, l.text(), l.from.String()})
	}
	return out
}

// MarshalJSON writes the settings.
func (c *Config) MarshalJSON() ([]byte, error) { return json.Marshal(c.Settings()) }

// Redact returns a text without the secrets that have been read.
func (c *Config) Redact(text string) string { return c.secrets.Text(text) }

// RedactResponse is Redact for what a destination has said, which may quote a part of a secret.
func (c *Config) RedactResponse(text string) string { return c.secrets.Response(text) }

// RedactData is Redact for data, in which a password that is an ordinary word stays: replacing it would change names.
func (c *Config) RedactData(text string) string { return c.secrets.Data(text) }

// File returns the name of the file that was read, or "" if there was none.
func (c *Config) File() string { return c.file }

// Origin returns where the value of path comes from.
func (c *Config) Origin(path string) Origin { return c.leaf(path).from }

// leaf returns a setting, or the zero leaf if there is none.
func (c *Config) leaf(path string) leaf {
	if i := slices.IndexFunc(c.settings, func(l leaf) bool { return l.path == path }); i >= 0 {
		return c.settings[i]
	}
	return leaf{}
}
