package lane

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/metric"
)

// Lane is what all jobs of one lane share.
type Lane struct {
	Config  Config
	Metrics Counters

	mu     sync.Mutex      // guards warned
	warned map[string]bool // meters that were logged as incomparable
}

// Correct bills what the provider's sum lacks, or takes back its surplus, where items from a lost history of the database
// are the cause: the provider had received them before, perhaps with other values, and keeps those. surplus is what it
// has beyond all items of the hour, negative if it has less. Correct returns false if it can't tell what to change. It
// works in tx, which also records that the sum is explained.
type Correct func(ctx context.Context, tx pgx.Tx, items []int64, surplus decimal.Decimal) (bool, error)

// Config holds the settings of a reconciler.
type Config struct {
	// DB reaches the database: a *pgxpool.Pool. Required.
	DB DB
	// Databases are all that bill to the lane's account, in the same order for every reconciler. The provider's sums are
	// compared with their total. The first one keeps the turns and the allowance, and only its reconcilers run rounds.
	// Defaults to DB alone.
	Databases []Database
	// Label says which of Databases DB is. Clear, a person's decisions, and the gauges are about that one.
	Label string
	// Local is a subject_kind whose items stand for the usage of one database, even if another has the same identity.
	Local string
	// Exporter is the lane whose items are reconciled. Required.
	Exporter string
	// Records are the provider's records of usage. Required.
	Records Records
	// Owner names this process, for people. Defaults to host:pid.
	Owner string
	// How long weir waits before it trusts the provider's sum for an hour. This time must have passed both since the
	// hour ended, and since the provider accepted the hour's last item. The provider's sums lag behind the events by an
	// unspecified time. Raise this if hours often differ at first, and agree later.
	Grace time.Duration `yaml:"grace"`
	// How often weir compares accepted items with the provider's sums, and asks the provider for changes of
	// subscriptions. Relays on one database take turns.
	Interval time.Duration `yaml:"interval"`
	// Maximum number of requests an hour with which weir reads the provider's hourly sums. At Stripe, one request reads
	// 100 hours of one customer's meter; Metronome needs two or three requests for that. These requests count towards
	// read_allowance, and weir makes fewer as that allowance runs low.
	RequestsPerHour int `yaml:"requests_per_hour"`
	// Maximum number of read requests to the provider in any 30 days, for each lane. weir spends them on billing
	// periods first, then on invoices, and then on hourly sums. 0: weir estimates the allowance. At Stripe, that is 200
	// for each paid invoice of the last month, and at least 10000; this minimum grows in proportion if you raise
	// requests_per_hour. At Metronome, it is 200 for each customer, and at least 100000.
	Allowance int `yaml:"read_allowance"`
	// PeriodEnds returns when the billing periods end in which tenants had usage at these times. Old items of the nearest
	// invoice are asked about first. Nil: those with the oldest usage are.
	PeriodEnds func(ctx context.Context, tenants []string, times []time.Time) ([]time.Time, error)
	// Keep is how long a bucket is kept. It must be longer than the provider accepts late usage. Defaults to 60 days.
	Keep time.Duration
	// MaxItems is roughly how many items are held in memory at a time. Defaults to 200,000.
	MaxItems int
	// Poll asks the provider for error reports that haven't arrived by themselves. Each round calls it, unless it is
	// nil, before it compares anything. It may make so many requests, and returns how many it made.
	Poll func(ctx context.Context, requests int) (made int, err error)
	// Correct is asked about hours that differ because of items from a lost history. Nil: a person decides.
	Correct Correct
	// OnlyInDoubt has rounds compare only the hours of a failover, and those with items that it has left in doubt.
	OnlyInDoubt bool
	// Metrics defaults to none.
	Metrics *Metrics
	// Logger defaults to slog.Default().
	Logger *slog.Logger
}

// Defaults returns what is taken for zeros.
func Defaults() Config {
	return Config{Grace: 15 * time.Minute, Interval: 15 * time.Minute, RequestsPerHour: 12, Keep: 60 * 24 * time.Hour, MaxItems: 200_000}
}

func withDefaults(c Config) (Config, error) {
	if c.DB == nil || c.Records == nil || c.Exporter == "" {
		return c, errors.New("reconcile: DB, Records and Exporter are required")
	}
	if c.Grace < 0 || c.Interval < 0 || c.RequestsPerHour < 0 || c.Allowance < 0 || c.Keep < 0 || c.MaxItems < 0 {
		return c, errors.New("reconcile: Grace, Interval, RequestsPerHour, Allowance, Keep and MaxItems must not be negative")
	}
	if len(c.Databases) == 0 {
		c.Databases = []Database{{Label: c.Label, DB: c.DB}}
	}
	if !slices.ContainsFunc(c.Databases, func(d Database) bool { return d.Label == c.Label }) {
		return c, fmt.Errorf("reconcile: Databases lacks the Label %q", c.Label)
	}
	d := Defaults()
	c.Grace, c.Interval, c.Keep = cmp.Or(c.Grace, d.Grace), cmp.Or(c.Interval, d.Interval), cmp.Or(c.Keep, d.Keep)
	c.RequestsPerHour, c.MaxItems = cmp.Or(c.RequestsPerHour, d.RequestsPerHour), cmp.Or(c.MaxItems, d.MaxItems)
	if c.Owner == "" {
		host, _ := os.Hostname()
		c.Owner = fmt.Sprintf("%s:%d", host, os.Getpid())
	}
	if c.Metrics == nil {
		c.Metrics = NewMetrics(&metric.Set{})
	}
	c.Logger = cmp.Or(c.Logger, slog.Default()).With("lane", c.Exporter)
	return c, nil
}

// New returns a lane. It asks neither a database nor the provider.
func New(c Config) (*Lane, error) {
	c, err := withDefaults(c)
	if err != nil {
		return nil, err
	}
	return &Lane{Config: c, Metrics: c.Metrics.of(c.Exporter), warned: map[string]bool{}}, nil
}
