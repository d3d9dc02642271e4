package count

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/usage/count/internal/cadence"
)

// asked counts the transactions of a DB.
type asked struct {
	DB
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
	if err := pgtest.Migrate(t.Context(), server.URL("postgres")); err != nil {
		t.Fatal(err)
	}
	db := at(t, server, "postgres")
	db.exec(t, api)
	db.use(t, 0, 1)
	var position atomic.Uint64
	position.Store(1)
	counting := &asked{DB: db.DB}
	ticks := make(chan struct{})
	c := &Counter{Cutter: Cutter{DB: counting}, Interval: time.Millisecond, Position: func() uint64 {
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
	c := &Counter{Cutter: Cutter{DB: counting}, Interval: time.Millisecond, Position: func() uint64 { return 7 }}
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
	c := &Counter{Cutter: Cutter{DB: relaytest.Pool(t, db)}}
	if c.survey(t.Context()); !c.Status().Known {
		t.Error("not known after a look")
	}
	db.Exec(t, `ALTER TABLE weir.windows RENAME TO gone`)
	if c.survey(t.Context()); c.Status().Known {
		t.Error("known though the look has failed")
	}
}
