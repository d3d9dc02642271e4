// Package rollout upgrades a database from the last release, while a producer and relays work. It has only tests.
//
// WEIR_TEST_ITEMS is the number of settled items in the database. WEIR_TEST_RELEASED is the path of that release's
// program; without it, the statements that it was recorded to run stand in for it.
package rollout

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/pressly/goose/v3"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/postgres"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// released is the latest migration of the last release. testdata has its roles and its statements.
const released = 10

const patience = 5 * time.Minute

// site is a server with the schema and the roles of the last release.
type site struct {
	*testing.T
	url   string
	owner *connect.Pool
}

func newSite(t *testing.T, settings map[string]string) *site {
	o := postgres.Options{Settings: settings}
	if os.Getenv("WEIR_TEST_ITEMS") != "" {
		o.Dir = os.TempDir() // they may not fit into memory
	}
	s := &site{T: t, url: pgtest.Cluster(t, o).URL("postgres")}
	s.owner = s.open(s.url, nil)
	s.exec(`CREATE SCHEMA weir`)
	db := s.owner.DB()
	defer db.Close()
	p, err := goose.NewProvider(goose.DialectPostgres, db, os.DirFS("../../../migrations/history"), goose.WithTableName("weir.migrations"))
	s.must(err)
	_, err = p.UpTo(t.Context(), released)
	s.must(err)
	s.exec(s.read("roles.sql"))
	return s
}

func (s *site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *site) read(name string) string {
	text, err := os.ReadFile("testdata/" + name)
	s.must(err)
	return string(text)
}

func (s *site) open(url string, settings map[string]string) *connect.Pool {
	pool, err := connect.Open(s.Context(), url, 6, settings)
	s.must(err)
	s.Cleanup(pool.Close)
	return pool
}

func (s *site) as(role string) string {
	u, err := url.Parse(s.url)
	s.must(err)
	u.User = url.UserPassword(role, "secret")
	return u.String()
}

// try runs statements in one transaction.
func (s *site) try(sql string) error {
	db := s.owner.DB()
	defer db.Close()
	_, err := db.ExecContext(s.Context(), sql)
	return err
}

func (s *site) exec(sql string) { s.Helper(); s.must(s.try(sql)) }

func (s *site) count(sql string) (n int) {
	s.Helper()
	s.must(s.owner.QueryRow(s.Context(), sql).Scan(&n))
	return n
}

// grows waits until a count is higher than it is now.
func (s *site) grows(sql string) {
	s.Helper()
	before := s.count(sql)
	pgtest.Eventually(s.T, patience, func() bool { return s.count(sql) > before || s.Failed() })
}

// beside runs do in a goroutine. stop ends its context, and waits for it.
func (s *site) beside(name string, do func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(s.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := do(ctx); err != nil {
			s.Errorf("%s: %v", name, err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	s.Cleanup(stop)
	return stop
}

// repeat calls do again and again. A stop doesn't interrupt a call.
func (s *site) repeat(name string, pause time.Duration, do func(context.Context) error) (stop func()) {
	return s.beside(name, func(ctx context.Context) (err error) {
		for err == nil && wait.For(ctx, pause) == nil {
			err = do(s.Context())
		}
		return err
	})
}

const produceSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 't', gen_random_uuid(), 'lane', 'test', '1', '{}' FROM generate_series(1, 10)`

// One in a hundred of the settled items waits for a person.
const fillSQL = `
ALTER TABLE weir.outbox DISABLE TRIGGER stage, DISABLE TRIGGER vet;
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 't', i, 'lane', 'test', '1', '{}' FROM generate_series(1, %d) i;
INSERT INTO weir.deliveries (id, exporter, state, accepted_at, quarantine_reason)
SELECT id, exporter, CASE mod(id, 100) WHEN 0 THEN 'quarantined' ELSE 'accepted' END, now(), CASE mod(id, 100) WHEN 0 THEN 'held' END FROM weir.outbox;
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT 'ada', 'hold', id, 'pending', 'quarantined', 'disputed' FROM weir.deliveries WHERE attention;
ALTER TABLE weir.outbox ENABLE ALWAYS TRIGGER stage, ENABLE TRIGGER vet;
ANALYZE`

// The steps of docs/upgrading.md.
func TestRollout(t *testing.T) {
	pgtest.Long(t)
	s := newSite(t, recording())
	settled, err := strconv.Atoi(cmp.Or(os.Getenv("WEIR_TEST_ITEMS"), "20000"))
	s.must(err)
	s.exec(fmt.Sprintf(fillSQL, settled))
	s.exec(s.read("guard.sql"))
	for _, bad := range []string{`CREATE INDEX ON weir.deliveries (state)`, `ALTER TABLE weir.outbox ADD CHECK (id <> 0)`} {
		if s.try(bad) == nil {
			t.Fatalf("the guard allows %s", bad)
		}
	}
	var (
		produced = fmt.Sprintf(`SELECT count(*) FROM weir.deliveries WHERE id > %d`, settled)
		accepted = produced + ` AND state = 'accepted'`
		byNew    = accepted + ` AND id IN (SELECT item_id FROM weir.attempts)`
		byOld    = accepted + ` AND NOT EXISTS (SELECT FROM weir.attempts WHERE item_id = id)`
	)
	app, slowest := s.open(s.as("app"), nil), time.Duration(0)
	stopProducer := s.repeat("producer", 20*time.Millisecond, func(ctx context.Context) error {
		began := time.Now()
		_, err := app.Exec(ctx, produceSQL)
		slowest = max(slowest, time.Since(began))
		return err
	})
	stopOld := s.oldRelay()
	s.grows(accepted)

	// A transaction is in the migration's way, until items have been enqueued and delivered past both.
	tx, err := app.Begin(t.Context())
	s.must(err)
	defer tx.Rollback(t.Context())
	_, err = tx.Exec(t.Context(), produceSQL)
	s.must(err)
	began, retries := time.Now(), 0
	bounded, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	s.must(migrations.UpWith(bounded, s.url, migrations.Options{Blocked: func(string) {
		if retries++; retries == 1 {
			s.grows(produced)
			s.grows(accepted)
			s.must(tx.Commit(t.Context()))
		}
	}}))
	took := time.Since(began)
	if retries == 0 {
		t.Fatal("no migration has met the open transaction")
	}
	s.grows(byOld) // with its old privileges
	s.planReleased()
	s.attend()

	_, err = migrations.Grant(t.Context(), s.owner, migrations.Roles{Producer: "app"})
	s.must(err)
	var sent atomic.Int64
	r, err := relay.New(relay.Config{
		Pool:        s.open(s.as("weir_relay"), machine.SessionParameters()),
		Replication: &replication.Config{URL: s.as("weir_stream"), Slot: "weir"},
		Lanes:       []relay.LaneConfig{{Name: "lane", Type: "null", Exporter: slow{sent: &sent}, History: machine.AllAttempts}},
		Logger:      slog.New(slog.DiscardHandler), PollInterval: 5 * time.Millisecond, Grace: patience,
	})
	s.must(err)
	s.beside("new relay", r.Run)
	s.grows(byNew)
	s.grows(byOld)
	stopProducer()
	stopOld()
	pgtest.Eventually(t, patience, func() bool { return r.Status().Stream.Mode == replication.Streaming })
	s.exec(produceSQL)
	pgtest.Eventually(t, patience, func() bool { return s.count(accepted) == s.count(produced) })

	if n := s.count(produced + ` AND attempts <> 1`); n > 0 || int(sent.Load()) != s.count(byNew) {
		t.Errorf("%d items were not sent exactly once; the new relay sent %d and settled %d", n, sent.Load(), s.count(byNew))
	}
	if n := s.count(`SELECT count(*) FROM weir.outbox`) - settled - s.count(accepted); n != 0 {
		t.Errorf("%d items are lost", n)
	}
	t.Logf("%d settled items: migrated in %v with %d retries; the slowest insert took %v; the old relay sent %d items, the new one %d",
		settled, took.Round(time.Millisecond), retries, slowest.Round(time.Millisecond), s.count(byOld), s.count(byNew))
}

// slow takes one item at a time, so its relay leaves some to the other one.
type slow struct {
	null.Exporter
	sent *atomic.Int64
}

func (slow) Limits() exporter.Limits {
	return exporter.Limits{Concurrency: 1, Batch: 1, Timeout: time.Second}
}

func (e slow) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	e.sent.Add(int64(len(items)))
	return e.Exporter.Deliver(ctx, items)
}

// An index that is built concurrently outwaits an old snapshot, instead of beginning again.
func TestIndexOutwaitsTheLockTimeout(t *testing.T) {
	pgtest.Long(t)
	s := newSite(t, nil)
	tx, err := s.owner.BeginTx(t.Context(), pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	s.must(err)
	defer tx.Rollback(t.Context())
	_, err = tx.Exec(t.Context(), `SELECT 1`)
	s.must(err)
	done := make(chan error, 1)
	go func() {
		done <- migrations.UpWith(t.Context(), s.url, migrations.Options{LockTimeout: 50 * time.Millisecond})
	}()
	pgtest.Eventually(t, patience, func() bool {
		return s.count(`SELECT count(*) FROM pg_locks WHERE locktype = 'virtualxid' AND waitstart < now() - interval '500 ms'`) > 0
	})
	s.must(tx.Rollback(t.Context()))
	s.must(<-done)
}

// Autovacuum gives way only to those who wait longer than a migration does. This one crawls.
func TestAutovacuumGivesWay(t *testing.T) {
	pgtest.Long(t)
	s := newSite(t, map[string]string{"autovacuum": "on", "autovacuum_naptime": "1s"})
	s.exec(`ALTER TABLE weir.outbox SET (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1, fillfactor = 10)`)
	s.exec(fmt.Sprintf(fillSQL, 20000) + `; SELECT pg_stat_force_next_flush()`)
	pgtest.Eventually(t, patience, func() bool {
		return s.count(`SELECT count(*) FROM pg_locks WHERE relation = 'weir.outbox'::regclass AND mode = 'ShareUpdateExclusiveLock'`) > 0
	})
	s.exec(`ALTER SYSTEM SET autovacuum_naptime = '1h'`)
	s.exec(`SELECT pg_reload_conf()`)
	bounded, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	s.must(migrations.UpWith(bounded, s.url, migrations.Options{LockTimeout: 50 * time.Millisecond}))
}
