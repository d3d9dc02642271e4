package shards

import (
	"bytes"
	"context"
	"fmt"
	"net/http/httptest"
	"net/url"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/internal/trial/script"
)

// world is a seed while it runs.
type world struct {
	*plan
	script.Cleanup
	arena   *Arena
	stripe  stage.Stripe
	api     *httptest.Server  // serves the sandbox to weir
	prices  map[string]string // the meter of each
	servers []atomic.Pointer[postgres.Cluster]
	standby *postgres.Cluster
	doors   []*proxy.Proxy  // weir's way to each database
	pools   []*pgxpool.Pool // the application's
	relays  []relay

	// writing is held for reading by each transaction of a producer, and for writing while they look for lost commits.
	writing  sync.RWMutex
	promoted time.Time // by the machine's clock

	uncorrected error // why the items of the failover's hours weren't confirmed before their invoices

	mu      sync.Mutex
	journal bytes.Buffer // what happened, with weir's output
	result  Result
}

// relay is a place for a process. Its lock is held while none runs.
type relay struct {
	sync.Mutex
	*process.Relay
}

func (w *world) note(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(&w.journal, "== %s (%s) %s\n", stamp(w.arena.Clock.Now()), time.Now().UTC().Format("15:04:05.000"), fmt.Sprintf(format, args...))
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.999999Z") }

// output writes a process's output into the journal.
type output struct {
	*world
	name string
}

func (o output) Write(text []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for line := range bytes.Lines(text) {
		fmt.Fprintf(&o.journal, "%s: %s", o.name, line)
	}
	return len(text), nil
}

// tally counts something in the result.
func (w *world) tally(n *int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*n++
}

func (w *world) server(database int) *postgres.Cluster {
	return w.servers[w.databases[database].server].Load()
}

func address(c *postgres.Cluster) string { return fmt.Sprint("127.0.0.1:", c.Port()) }

// startServers starts the primaries, the standby of the one that fails, and the ways to each database.
func (w *world) startServers(ctx context.Context) error {
	clone := func(settings map[string]string) (*postgres.Cluster, error) {
		c, err := w.arena.Cluster.Clone(ctx, settings)
		if err == nil {
			w.Defer(c.Stop)
		}
		return c, err
	}
	w.servers = make([]atomic.Pointer[postgres.Cluster], w.arena.options.Servers)
	for i := range w.servers {
		settings := map[string]string{}
		if i == w.failover.server && w.failover.loses == nothing {
			settings["synchronous_standby_names"] = "walreceiver"
		}
		c, err := clone(settings)
		if err != nil {
			return err
		}
		w.servers[i].Store(c)
	}
	primary, err := url.Parse(w.servers[w.failover.server].Load().URL("postgres"))
	if err != nil {
		return err
	}
	primary.RawQuery = "" // not every libpq knows its parameters
	if w.standby, err = clone(map[string]string{"primary_conninfo": primary.String()}); err != nil {
		return err
	}
	for i := range w.databases {
		door, err := proxy.New(address(w.server(i)))
		if err != nil {
			return err
		}
		w.doors = append(w.doors, door)
		w.DeferFunc(door.Close)
		config, err := pgxpool.ParseConfig(w.server(i).URL(w.arena.name(i)) + "&pool_max_conns=2")
		if err != nil {
			return err
		}
		config.BeforeConnect = func(_ context.Context, c *pgx.ConnConfig) error { c.Port = uint16(w.server(i).Port()); return nil }
		pool, err := pgxpool.NewWithConfig(ctx, config)
		if err != nil {
			return err
		}
		w.pools = append(w.pools, pool)
		w.DeferFunc(pool.Close)
	}
	w.putAtDistance()
	return nil
}

const (
	recovery = 30 * time.Second // what weir may take after a failover
	patience = time.Minute      // what anything else may take
)

// insist repeats a step until it succeeds, since its database may be down.
func insist(ctx context.Context, every time.Duration, step func() error) error {
	return script.Insist(ctx, every, script.Past(time.Now().Add(patience)), step)
}

// exec runs a statement of the application that may be repeated.
func (w *world) exec(ctx context.Context, database int, sql string, args ...any) error {
	return insist(ctx, 50*time.Millisecond, func() error {
		if _, err := w.pools[database].Exec(ctx, sql, args...); err != nil {
			return fmt.Errorf("%s: %s: %w", w.databases[database].label, sql, err)
		}
		return nil
	})
}

// texts returns the only column of a query.
func (w *world) texts(ctx context.Context, database int, sql string, args ...any) ([]string, error) {
	rows, _ := w.pools[database].Query(ctx, sql, args...) // the rows have the error
	return pgx.CollectRows(rows, pgx.RowTo[string])
}
