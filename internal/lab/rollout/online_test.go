package rollout

import (
	"context"
	"fmt"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/null"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// lastOffline is the last migration that may keep writers out. testdata has the roles for it.
const lastOffline = 10

// newOldSite returns a site with the schema and the roles of lastOffline.
func newOldSite(t *testing.T, settings map[string]string) *site {
	s := newSite(t, settings)
	pgtest.UpTo(t, s.url, lastOffline)
	s.exec(s.read("roles.sql"))
	return s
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

// All migrations after lastOffline let a producer go on, and a relay then sends each of its items once.
func TestMigrationsAreOnline(t *testing.T) {
	pgtest.Long(t)
	s := newOldSite(t, nil)
	settled := s.oldItems()
	s.exec(fmt.Sprintf(fillSQL, settled))
	s.guard()
	var (
		produced = fmt.Sprintf(`SELECT count(*) FROM weir.deliveries WHERE id > %d`, settled)
		accepted = produced + ` AND state = 'accepted'`
	)
	app, slowest := s.open(s.as("app"), nil), time.Duration(0)
	stopProducer := s.repeat("producer", 20*time.Millisecond, func(ctx context.Context) error {
		began := time.Now()
		_, err := app.Exec(ctx, produceSQL)
		slowest = max(slowest, time.Since(began))
		return err
	})
	s.grows(produced)

	// A transaction is in the migration's way, until items have been enqueued past both.
	open := func() pgx.Tx {
		tx, err := app.Begin(t.Context())
		s.must(err)
		t.Cleanup(func() { tx.Rollback(context.WithoutCancel(t.Context())) })
		_, err = tx.Exec(t.Context(), produceSQL)
		s.must(err)
		return tx
	}
	tx, began, done := open(), time.Now(), make(chan error, 1)
	var retries atomic.Int64
	bounded, cancel := context.WithTimeout(t.Context(), 3*patience)
	defer cancel()
	go func() {
		done <- migrations.UpWith(bounded, s.url, migrations.Options{Blocked: func(string) { retries.Add(1) }})
	}()
	pgtest.Eventually(t, patience, func() bool {
		// An index that is built concurrently would outwait the transaction, so a later one takes its place.
		if s.count(`SELECT count(*) FROM pg_locks WHERE locktype = 'virtualxid' AND NOT granted`) > 0 {
			next := open()
			s.must(tx.Commit(t.Context()))
			tx = next
		}
		return retries.Load() > 0 || len(done) > 0
	})
	s.grows(produced)
	s.must(tx.Commit(t.Context()))
	s.must(<-done)
	took := time.Since(began)
	if retries.Load() == 0 {
		t.Fatal("no migration has met the open transaction")
	}
	s.grows(produced) // with its old privileges

	_, err := migrations.Grant(t.Context(), s.owner, migrations.Roles{Producer: "app"})
	s.must(err)
	var sent atomic.Int64
	r, err := relay.New(relay.Config{
		Pool:        s.open(s.as("weir_relay"), machine.SessionParameters()),
		Replication: &replication.Config{URL: s.as("weir_stream"), Slot: "weir"},
		Lanes:       []relay.LaneConfig{{Name: "lane", Type: "null", Exporter: counting{sent: &sent}}},
		Logger:      slog.New(slog.DiscardHandler), PollInterval: 5 * time.Millisecond, Grace: patience,
	})
	s.must(err)
	s.beside("relay", r.Run)
	s.grows(accepted)
	stopProducer()
	pgtest.Eventually(t, patience, func() bool { return r.Status().Stream.Mode == replication.Streaming })
	s.exec(produceSQL)
	pgtest.Eventually(t, patience, func() bool { return s.count(accepted) == s.count(produced) })

	if n := s.count(produced + ` AND attempts <> 1`); n > 0 || int(sent.Load()) != s.count(accepted) {
		t.Errorf("%d items were not sent exactly once; the relay sent %d and settled %d", n, sent.Load(), s.count(accepted))
	}
	if n := s.count(`SELECT count(*) FROM weir.outbox`) - settled - s.count(accepted); n != 0 {
		t.Errorf("%d items are lost", n)
	}
	t.Logf("%d settled items: migrated in %v with %d retries; the slowest insert took %v",
		settled, took.Round(time.Millisecond), retries.Load(), slowest.Round(time.Millisecond))
}

// counting counts the items that it takes.
type counting struct {
	null.Exporter
	sent *atomic.Int64
}

func (e counting) Deliver(ctx context.Context, items []machine.Item) []exporter.Outcome {
	e.sent.Add(int64(len(items)))
	return e.Exporter.Deliver(ctx, items)
}

// An index that is built concurrently outwaits an old snapshot, instead of beginning again.
func TestIndexOutwaitsTheLockTimeout(t *testing.T) {
	pgtest.Long(t)
	s := newOldSite(t, nil)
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
	s := newOldSite(t, map[string]string{"autovacuum": "on", "autovacuum_naptime": "1s"})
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
