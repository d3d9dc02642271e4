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
	// Name of this deployment, such as production. Relays (running weir processes) send nothing from a database that
	// belongs to a deployment with another name, so a copy that staging uses can't bill production's customers. A new
	// installation sends nothing in live mode until you set this.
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
	// Connection string of the database, postgres://user:password@host:port/name. It may point to a pooler, such as
	// PgBouncer. Every command that reads items (the events and messages that weir sends) needs it.
	URL DSN `yaml:"url"`
	// Connection string with which the relay reads the same database's write-ahead log (WAL). Its role needs the
	// attribute REPLICATION, and no grants. It must be a direct connection, since poolers don't pass replication on.
	// Defaults to database.url.
	ReplicationURL DSN `yaml:"replication_url"`
	// Maximum number of the relay's database connections, not counting the replication connection.
	PoolSize int `yaml:"pool_size"`
}

// Replication says how the relay learns of new items.
type Replication struct {
	// Whether the relay reads the write-ahead log (WAL), to learn of new rows at once. false: it polls the outbox every
	// relay.poll_interval instead.
	Enabled            bool `yaml:"enabled"`
	replication.Config `yaml:",inline"`
}

// Relay has the settings of the process.
type Relay struct {
	// Name of this relay. It is stored in the column lease_owner of the items that the relay is sending. Empty: host
	// name and process id.
	Owner string `yaml:"owner"`
	// Makes this relay serve only the databases that have this name as their group, in the section databases. Empty: it
	// serves all databases.
	Group string `yaml:"group"`
	// How often the relay polls the outbox while it isn't reading the write-ahead log.
	PollInterval time.Duration `yaml:"poll_interval"`
	// How often the relay sweeps, which is to search the whole outbox for items to send, in case it has missed one.
	SweepInterval time.Duration `yaml:"sweep_interval"`
	// How long a stopping relay waits for its calls in flight. It then waits up to as long again to save their
	// outcomes. Set your supervisor's stop timeout to more than twice this plus 10 seconds: over 70 seconds by default.
	ShutdownGrace time.Duration `yaml:"shutdown_grace"`
}

// Lane sends the items of one exporter. The producer writes the lane's name into the column exporter.
type Lane struct {
	// Kind of destination, such as stripe or webhook. A lane is one configured destination, and its further settings
	// are in the section with the type's name. The type null accepts everything and sends nothing.
	Type string `yaml:"type" oneof:"types"`
	// Whether the receiver bills customers for this lane's items. true turns on the safeguards for billing: weir replay
	// refuses the items, weir keeps the identity (unique key) of each removed item to recognise repeats, and pausing
	// the lane mutes no alert. The database remembers true, even if you remove the setting. Lanes that send to Stripe
	// or Metronome, or send a meter's usage, always have these safeguards.
	Bills bool `yaml:"bills"`
	// Which items must be sent in order. best_effort: none. per_key: an item waits for earlier ones with the same
	// source and order_key. per_source: an item waits for earlier ones with the same source. stop_the_line: the whole
	// lane sends one item at a time, whatever the keys. With stop_the_line, if weir has tried an item and given up (the
	// item is uncertain, rejected or quarantined), the lane stops until you resolve that item. The default for a FIFO
	// queue of SQS is per_key.
	Order machine.Order `yaml:"order" oneof:"best_effort per_key per_source stop_the_line"`
	// This lane's deduplication window, in place of policy.horizon. Set it if the destination remembers identifiers
	// (idempotency keys) for a longer or shorter time.
	Horizon time.Duration `yaml:"horizon"`
	// Which delivery attempts the lane records for weir show. setbacks: all except a first attempt that is accepted, so
	// the usual item costs no extra write. all: every attempt, which costs an extra row for each item. off: only
	// attempts that were taken over from another relay.
	History machine.History `yaml:"history" oneof:"setbacks all off"`
	// Which items the relay deletes once they are older than keep. confirmed: those that the billing provider is known
	// to have counted. accepted: also those that the destination has only accepted, and those that you have abandoned;
	// use it for lanes in which nothing confirms items, such as Kafka. never: none.
	Remove string `yaml:"remove" oneof:"confirmed accepted never"`
	// How long an item is kept after it has finished (was accepted, confirmed or abandoned). The minimum is 36 days for
	// Stripe and Metronome, a day for any other lane that bills, and otherwise 10 minutes.
	Keep time.Duration `yaml:"keep"`
	// Whether weir forgets an item's identity (its unique key) when it removes the item. If the same item is enqueued
	// again after that, it is sent again. Don't use it for usage. Defaults to true if keep is under a day. Kafka, NATS
	// and RabbitMQ lanes that don't bill always forget.
	ForgetIdentities bool `yaml:"forget_identities"`
	// Settings are those of the section that Type names.
	Settings exporter.Settings
}

// Usage says how weir counts the rows of weir.usage. Without meters it doesn't count them.
type Usage struct {
	// How often the relay adds up new raw usage, the rows of weir.usage. Relays on one database take turns. If this is
	// 1s or less, and some meter has every set to under a minute, the relay also counts in between, as soon as the
	// write-ahead log shows new rows.
	Interval time.Duration `yaml:"interval"`
	// How long rows of weir.usage are kept after they were counted, for audits and customers' questions. weir drops
	// whole partitions, and only after it has checked that all their rows are counted.
	Keep time.Duration `yaml:"keep"`
	// How long weir.windows keeps a window after the window's end, at least 864h (36 days). A window is one tenant's
	// total of one meter, by default for one hour. weir removes only windows whose items are finished, and the audit
	// still includes their totals.
	KeepWindows time.Duration `yaml:"keep_windows"`
	// The meters, by their names in weir.usage.
	Meters map[string]count.Meter `yaml:"meters"`
	// The application's tables that feed the meters, by names of your choice.
	Tables map[string]follow.Table `yaml:"tables"`
	// How relays compare those tables with what their rows were billed.
	Comparison follow.ComparisonConfig `yaml:"comparison"`
	// SQL query that says which customer at the billing provider pays for each tenant (an account in your application).
	// It returns the columns tenant_key and customer, and may also return paying, meters, exporter and name. weir
	// migrate up stores the query, and relays copy its rows into weir.customers.
	CustomersQuery string `yaml:"customers_query" form:"sql"`
	// A view or table of yours that weir reads instead of usage.customers_query. It needs the same columns.
	CustomersFrom string `yaml:"customers_from"`
	// How long weir remembers the id of an event that was recorded with one, so that a repeat counts only once. If an
	// older event arrives and may be a repeat, it isn't billed until you decide. Each remembered event takes about 200
	// bytes.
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
	// Whether relays reconcile: compare what Stripe and Metronome lanes have sent with the provider's own sums. If the
	// API key may not read those sums, weir still delivers, and warns. If you have set this to true explicitly, weir
	// doctor fails instead of warning.
	Enabled          bool `yaml:"enabled"`
	reconcile.Config `yaml:",inline"`
}

// Retention says when the relay removes old rows. Each lane says which of its items.
type Retention struct {
	// How often the relay removes rows that have reached their retention time. It does so more often in a busy lane,
	// and in one with a short keep.
	Interval time.Duration `yaml:"interval"`
	// How long recorded delivery attempts are kept. They stay longer if their item is still being sent, or waits for
	// your decision.
	History time.Duration `yaml:"history"`
}

// HTTP says where the relay listens.
type HTTP struct {
	// Address on which the relay serves metrics, health and status. Anybody who reaches it can see counts and lane
	// names, and start an audit (a recount of the items in each state). So keep it to this machine or a network that
	// you trust. off: no listener.
	Listen string `yaml:"listen"`
	// Address on which weir receives Stripe's webhooks. It must be reachable from the internet, through a proxy that
	// speaks HTTPS. weir serves nothing else there. off: no listener.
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
