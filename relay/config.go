package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/host"
	providers "github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Config configures a relay.
type Config struct {
	// Pool is a pool from NewPool, whose connections have the settings that a relay needs. A relay uses two connections
	// for each lane, and two more.
	Pool DB
	// Replication configures logical replication, by which the relay learns of new items. If it is nil, the relay
	// polls. To read the WAL, the relay needs wal_level = logical and a role that may replicate. Postgres keeps WAL for
	// the slot while no relay runs, so remove a slot that you no longer need with replication.Drop.
	Replication *replication.Config
	// Policy says how often and for how long an item is tried. Each field that is 0 defaults to that of
	// machine.DefaultPolicy; a default backoff is adjusted to fit the fields that are set. So
	// machine.Policy{MaxAttempts: 3} only gives up sooner. A MaxAttempts that equals the default, 20, counts as not set;
	// any other number has the effect of setting max_attempts in weir.yaml.
	Policy machine.Policy
	// Lanes are the exporters, at least one.
	Lanes []LaneConfig
	// Home names this deployment, so that the relay can tell its own database from a copy that another deployment uses.
	// "" matches any name.
	Home string
	// Version is the program's version. It is shown to other relays and to operators.
	Version string
	// Owner is the relay's name in the column lease_owner. A number is added if a running relay has the same name.
	// Defaults to host:pid.
	Owner string
	// PollInterval is the time between polls while the relay doesn't read the WAL. Defaults to 1 second.
	PollInterval time.Duration
	// SweepInterval is the time between scans of the whole table, a safety net for due items that the relay has missed.
	// Defaults to 10 minutes.
	SweepInterval time.Duration
	// Grace limits the wait for calls in flight at shutdown. Defaults to 30 seconds.
	Grace time.Duration
	// Registerer takes the metrics, so that your program can serve them. Defaults to a registry of the relay's own.
	Registerer prometheus.Registerer
	// Redact, if set, removes secrets from a provider's error text before the text is stored with the item.
	Redact func(string) string
	// Logger defaults to slog.Default().
	Logger *slog.Logger
	// OnReady is called once by Run, when the database has responded to every lane: each has claimed items, found none,
	// or left them to another relay.
	OnReady func()
	// OnShutdown is called once by Run, after the last outcome is written and replication has stopped. It isn't called
	// if some outcomes couldn't be saved: see UnsettledError.
	OnShutdown func()
	// Hooks are called for each item.
	Hooks Hooks

	heldTies
}

// heldTies has the settings and callbacks by which weir run connects a relay to its other jobs. Config embeds them
// under this alias, so that they aren't exported.
type heldTies = host.Held

func (c *Config) ties() *host.Ties { return host.Of(&c.heldTies) }

// LaneConfig configures a lane: an exporter, and the order of its items.
type LaneConfig struct {
	// Name is the value of the outbox's column exporter.
	Name string
	// Exporter sends the items.
	Exporter exporter.Exporter
	// Order is the ordering policy, such as machine.PerKey. It takes the same four values as a lane's order in weir.yaml.
	// Defaults to best effort.
	Order machine.Order
	// Type is the exporter's type, such as stripe. Other relays compare it with theirs.
	Type string
	// Bills says that the receiver bills the lane's items. The relay records that in the database permanently. From
	// then on, weir replay refuses the lane, the identities of its removed items are kept so that they can't be billed
	// again, and pausing the lane mutes no alert. You needn't set Bills for a billing provider's exporter.
	Bills bool
	// Horizon is the receiver's deduplication window: how long after its first attempt an item may be sent again.
	// Defaults to Policy.Horizon, which is 23 hours unless you set it. For a receiver that remembers identifiers for
	// over a week, set 7 * 24 * time.Hour.
	Horizon time.Duration
	// History says which attempts the lane records in weir.attempts. Defaults to machine.Setbacks, which leaves out
	// items that are accepted at their first attempt.
	History machine.History
}

// DB is a pool of connections to the database.
type DB interface {
	checkpoint.DB
	Ping(ctx context.Context) error
}

// Pool is a pool of connections with the settings that a relay needs. Close it after the relay has stopped.
type Pool = connect.Pool

// NewPool returns a pool for a relay with the given number of lanes. It has at most size connections, or as many as
// such a relay needs, if that is more. The connections go to the primary, even if url lists several hosts, and also
// after a failover. url may point to a pooler. When this relay dies, the pool's sessions end, which other relays notice
// within seconds.
func NewPool(ctx context.Context, url string, lanes, size int) (*Pool, error) {
	pool, err := connect.Open(ctx, url, max(size, 2*lanes+2), machine.SessionParameters())
	if err != nil {
		return nil, fmt.Errorf("relay: database URL: %w", err)
	}
	pool.HoldLifeLock()
	return pool, nil
}

func (c Config) withDefaults() Config {
	c.Policy = completePolicy(c.Policy)
	if c.Owner == "" {
		host, _ := os.Hostname()
		c.Owner = fmt.Sprintf("%s:%d", host, os.Getpid())
	}
	c.PollInterval = cmp.Or(c.PollInterval, time.Second)
	c.SweepInterval = cmp.Or(c.SweepInterval, 10*time.Minute)
	c.Grace = cmp.Or(c.Grace, 30*time.Second)
	if c.Registerer == nil {
		c.Registerer = prometheus.NewRegistry()
	}
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return c
}

// setsAttempts reports whether the caller chose the policy's MaxAttempts, rather than keeping the value of
// machine.DefaultPolicy.
func setsAttempts(p machine.Policy) bool {
	return p.MaxAttemptsSet || p.MaxAttempts != 0 && p.MaxAttempts != machine.DefaultPolicy().MaxAttempts
}

// completePolicy replaces each field that is 0 by its default. That is unambiguous, since 0 isn't valid for any of
// them.
func completePolicy(p machine.Policy) machine.Policy {
	defaults := machine.DefaultPolicy()
	p.Lease = cmp.Or(p.Lease, defaults.Lease)
	p.MaxAttempts = cmp.Or(p.MaxAttempts, defaults.MaxAttempts)
	p.Horizon = cmp.Or(p.Horizon, defaults.Horizon)
	longest := min(defaults.BackoffMax, p.Horizon/2)
	p.BackoffMax = cmp.Or(p.BackoffMax, max(longest, p.BackoffBase))
	p.BackoffBase = cmp.Or(p.BackoffBase, min(defaults.BackoffBase, p.BackoffMax))
	return p
}

func (c Config) validate() error {
	if c.Pool == nil {
		return errors.New("relay: Pool is missing: make one with NewPool")
	}
	if len(c.Lanes) == 0 {
		return errors.New("relay: Lanes is empty: add at least one exporter")
	}
	if err := c.Policy.Validate(); err != nil {
		return err
	}
	if c.PollInterval < 0 || c.SweepInterval < 0 || c.Grace < 0 {
		return errors.New("relay: PollInterval, SweepInterval and Grace must be above zero")
	}
	seen := map[string]bool{}
	for _, l := range c.Lanes {
		if err := l.validate(c.Policy); err != nil {
			return err
		}
		if seen[l.Name] {
			return fmt.Errorf("relay: two lanes have the name %q: rename one", l.Name)
		}
		seen[l.Name] = true
	}
	return nil
}

// bills reports whether the lane is configured with Bills, or sends to a billing provider.
func (c LaneConfig) bills() bool {
	_, billing := c.Exporter.(exporter.Billing)
	return c.Bills || billing || providers.Of(c.Type).Bills()
}

// validate checks the lane, and its exporter's limits against the policy.
func (c LaneConfig) validate(p machine.Policy) error {
	if c.Name == "" || c.Exporter == nil {
		return errors.New("relay: a lane needs a name and an exporter")
	}
	if c.Order != "" && !slices.Contains(machine.Orders, c.Order) {
		return fmt.Errorf("relay: lane %s: there is no order %q: use one of %q", c.Name, c.Order, machine.Orders)
	}
	if c.History != "" && !slices.Contains(machine.Histories, c.History) {
		return fmt.Errorf("relay: lane %s: there is no history %q: use one of %q", c.Name, c.History, machine.Histories)
	}
	limits := c.Exporter.Limits()
	switch {
	case c.Horizon != 0 && c.Horizon <= p.Lease:
		return fmt.Errorf("relay: lane %s: the horizon is %s, but the lease ends after %s: "+
			"lengthen the horizon or shorten the lease",
			c.Name, units.Duration(c.Horizon), units.Duration(p.Lease))
	case limits.Concurrency < 1 || limits.Batch < 1 || limits.Timeout <= 0:
		return fmt.Errorf("relay: lane %s: limits %+v: calls, batch and timeout must be above zero", c.Name, limits)
	case limits.Rate < 0:
		return fmt.Errorf("relay: lane %s: limits %+v: the rate must not be below zero; zero is no bound", c.Name, limits)
	case limits.Timeout >= p.Lease:
		return fmt.Errorf("relay: lane %s: a call may take %s, but the lease ends after %s, "+
			"and another relay would send too: lengthen the lease or shorten the timeout",
			c.Name, units.Duration(limits.Timeout), units.Duration(p.Lease))
	}
	return nil
}

// beginner adapts a DB to the interface of package sums, which needs Begin.
type beginner struct{ DB }

func (b beginner) Begin(ctx context.Context) (pgx.Tx, error) { return b.BeginTx(ctx, pgx.TxOptions{}) }
