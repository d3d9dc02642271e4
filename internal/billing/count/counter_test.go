package count

import (
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/cadence"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/migrations"
)

// asked counts the transactions of a DB.
type asked struct {
	store.DB
	n atomic.Int64
}

func (a *asked) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	a.n.Add(1)
	return a.DB.BeginTx(ctx, options)
}

// While the log stands still the database is asked nothing, unless a window is due or a transaction is still running.
func TestCounterAsksNothingInVain(t *testing.T) {
	pgtest.LongCore(t)
	// Any other transaction on the server, also one of autovacuum, is a reason to look again.
	server := pgtest.Installed(t, map[string]string{"autovacuum": "off"})
	if err := migrations.Up(t.Context(), server.URL("postgres")); err != nil {
		t.Fatal(err)
	}
	db := at(t, server, "postgres")
	db.exec(t, api)
	db.use(t, 0, 1)
	var position atomic.Uint64
	position.Store(1)
	counting := &asked{DB: db.DB}
	ticks := make(chan struct{})
	c := &Counter{DB: counting, Interval: time.Millisecond, Position: func() uint64 {
		select {
		case ticks <- struct{}{}:
		default:
		}
		return position.Load()
	}}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); c.Run(ctx) }()
	defer func() { stop(); <-done }()

	rows := func(n int64) func() bool { return func() bool { return c.Status().Rows == n } }
	pgtest.Eventually(t, time.Minute, rows(1))
	settled := func() bool {
		before := counting.n.Load()
		for range 100 {
			<-ticks
		}
		return counting.n.Load() == before
	}
	pgtest.Eventually(t, time.Minute, settled)
	db.use(t, 0, 1)
	if !settled() {
		t.Error("it has looked though the log stood still")
	}
	position.Add(1)
	pgtest.Eventually(t, time.Minute, rows(2))
	if s := c.Status(); s.Items != 2 || s.Error != "" || s.Cuts < 2 || s.CountedAt.IsZero() {
		t.Errorf("got %+v", s)
	}
	if n := text(t, db.Pool, `SELECT count(*)::text FROM weir.usage_partitions`); n == "1" {
		t.Error("no partitions were made")
	}
}

// The log has a commit before others see it: such a transaction is counted, though the log doesn't move again.
func TestCounterWaitsForTransactions(t *testing.T) {
	db := pgtest.Migrated(t)
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(t.Context(), `INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'api')`); err != nil {
		t.Fatal(err)
	}
	counting := &asked{DB: cutter(t, db.URL()).DB}
	c := &Counter{DB: counting, Interval: time.Millisecond, Position: func() uint64 { return 7 }}
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); c.Run(ctx) }()
	defer func() { stop(); <-done }()
	pgtest.Eventually(t, time.Minute, func() bool { return counting.n.Load() > 3 })
	if err := tx.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, 2*cadence.MaxPatience, func() bool { return c.Status().Rows == 1 })
}

// An error is told, and that it is over.
func TestCounterTellsErrors(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, copyCursor)
	c := &Counter{Cutter: *cutter(t, db.URL())}
	c.count(t.Context(), 0)
	if c.Status().Error == "" {
		t.Error("a copied cursor is no error")
	}
	db.Exec(t, `UPDATE weir.cursors SET written_at = now()`)
	c.count(t.Context(), 0)
	if e := c.Status().Error; e != "" {
		t.Errorf("the error stays: %s", e)
	}
}

func TestHeldWindowsAreKnownOnlyIfRead(t *testing.T) {
	db := pgtest.Migrated(t)
	c := &Counter{DB: relaytest.Pool(t, db)}
	if c.survey(t.Context()); !c.Status().Known {
		t.Error("not known after a look")
	}
	db.Exec(t, `ALTER TABLE weir.windows RENAME TO gone`)
	if c.survey(t.Context()); c.Status().Known {
		t.Error("known though the look has failed")
	}
}

// A relay that can't store its meters counts by those in force, and says what differs.
func TestLockedMeterHoldsOnlyItsChange(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	db.Exec(t, api)
	hold(t, db, `SELECT FROM weir.meters FOR UPDATE`)
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	meters := Describe(map[string]Meter{"api": {Aggregate: "sum", Window: time.Hour, Every: time.Hour, MaxSeries: 9, Lane: "stripe"}},
		map[string]Address{"stripe": {Mode: "test", MappingVersion: "1"}})
	c := &Counter{Cutter: *cutter(t, db.URL()), Plans: func() []Plan { return []Plan{{"one", meters}} }}
	c.count(t.Context(), 0)
	if s := c.Status(); s.Items != 1 || len(s.Differences) != 1 {
		t.Errorf("got %+v", s)
	}
}

// The first copy of a large view of payers takes long. Meanwhile, weir doctor mustn't find the meters missing.
func TestMetersAreStoredBeforePayersAreRead(t *testing.T) {
	db := pgtest.Migrated(t)
	meters := Describe(map[string]Meter{"api": {Aggregate: "sum", Window: time.Hour, Every: time.Hour, MaxSeries: 9, Lane: "stripe"}},
		map[string]Address{"stripe": {Mode: "test", MappingVersion: "1"}})
	c := &Counter{Cutter: *cutter(t, db.URL()), Plans: func() []Plan { return []Plan{{"one", meters}} }}
	var stored string
	c.Prepare = func(context.Context) { stored += text(t, db.Pool(), `SELECT count(*)::text FROM weir.meters`) }
	c.count(t.Context(), 0)
	if !strings.HasPrefix(stored, "1") {
		t.Errorf("got %q meters", stored)
	}
}

// No cut gets past a locked cursor. The error says whose lock that is.
func TestLockThatStopsCutsIsNamed(t *testing.T) {
	db := pgtest.Migrated(t)
	hold(t, db, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('innocent', 'api')`)
	hold(t, db, `SET LOCAL application_name = 'lunch'; SELECT FROM weir.cursors FOR UPDATE`)
	insert(t, db, "t api 1 2026-03-10T12:10:00Z")
	c := &Counter{Cutter: *cutter(t, db.URL()), rival: time.Now().Add(-longestRivalry)}
	if c.count(t.Context(), 0); !strings.Contains(c.Status().Error, "application lunch") {
		t.Errorf("got %+v", c.Status())
	}
}

// A locked table is logged within seconds. The log names who has locked it, though others have older locks.
func TestLockedTableIsLoggedSoon(t *testing.T) {
	pgtest.LongCore(t)
	db := pgtest.Migrated(t)
	hold(t, db, `INSERT INTO weir.flushes (tenant_key) VALUES ('t')`)
	hold(t, db, `LOCK weir.seen IN SHARE MODE`)
	hold(t, db, `SET LOCAL application_name = 'lunch'; TRUNCATE weir.customers`)
	var log strings.Builder
	c := &Counter{Cutter: *cutter(t, db.URL()), Logger: slog.New(slog.NewTextHandler(&log, nil))}
	for _, want := range []int{0, 1, 1} {
		if c.count(t.Context(), 0); strings.Count(log.String(), "application lunch") != want {
			t.Fatalf("want it named %d times, got %q", want, log.String())
		}
	}
}

// gated has sums wait until open is closed.
type gated struct {
	store.DB
	open chan struct{}
}

func (g gated) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	if options.AccessMode == pgx.ReadOnly && options.IsoLevel == pgx.RepeatableRead {
		select {
		case <-g.open:
		case <-ctx.Done():
		}
	}
	return g.DB.BeginTx(ctx, options)
}

// A relay goes on counting during a sum, also if the stream's position stands still, and doesn't claim to be up to date.
func TestCounterCountsBesideASum(t *testing.T) {
	own := pgtest.Migrated(t)
	own.Exec(t, everyAggregate+`; UPDATE weir.meters SET grace = '0'`)
	own.Exec(t, rowsOf("a", "sum", 10))
	own.Exec(t, rowsOf("b", "sum", 1))
	c := &Counter{Cutter: *cutter(t, own.URL()), largeRows: 3, Interval: 10 * time.Millisecond, Position: func() uint64 { return 7 }}
	db := gated{c.DB, make(chan struct{})}
	c.DB = db
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() { defer close(done); c.Run(ctx) }()
	defer func() { stop(); <-done }()
	pgtest.Eventually(t, time.Minute, func() bool { return c.Status().Rows == 1 })
	own.Exec(t, rowsOf("b", "sum", 2))
	pgtest.Eventually(t, time.Minute, func() bool { return c.Status().Rows == 3 })
	if s := c.Status(); !s.CountedAt.IsZero() || s.Items != 0 {
		t.Errorf("got %+v", s)
	}
	close(db.open)
	pgtest.Eventually(t, time.Minute, func() bool { s := c.Status(); return s.Rows == 13 && s.Items == 2 && !s.CountedAt.IsZero() })
}
