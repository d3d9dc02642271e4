package migrations_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// oldJoinSQL returns how a relay of the previous release writes its row.
func oldJoinSQL(owner, lanes string) string {
	return fmt.Sprintf(`
SET LOCAL weir.packs = known;
INSERT INTO weir.relays AS r (owner, version, started_at, lanes)
VALUES ('%s', '0.13.0', now(), '%s')
    ON CONFLICT (owner) DO UPDATE
   SET version = excluded.version, started_at = excluded.started_at, seen_at = excluded.seen_at, lanes = excluded.lanes`, owner, lanes)
}

func schemaVersion(t *testing.T, db *pgtest.DB) int64 {
	t.Helper()
	return one[int64](t, db, `SELECT max(version_id) FROM weir.migrations`)
}

// holdLifeLock opens the session of a relay, and returns the lanes of its row. kill ends that session.
func holdLifeLock(t *testing.T, db *pgtest.DB) (lanes string, kill func()) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), db.URL())
	succeeds(t, err)
	kill = func() { _ = conn.Close(t.Context()) } // it may be closed already
	t.Cleanup(kill)
	lock := connect.NewLifeLock()
	succeeds(t, lock.Take(t.Context(), conn))
	return fmt.Sprintf(`{"events": {}, "stripe": {"takeover": {"lock": %d}}}`, lock), kill
}

func refusedFor(t *testing.T, err error, relays string) {
	t.Helper()
	if !errors.Is(err, migrations.ErrRelaysRun) || !strings.Contains(err.Error(), "running: "+relays+". ") ||
		!strings.Contains(err.Error(), "Stop them, or with Helm scale to zero") {
		t.Fatalf("want a refusal that names %s, got %v", relays, err)
	}
}

func TestUpgradeWaitsForOldRelaysToEnd(t *testing.T) {
	db := released(t)
	url := pgtest.Pooled(t, db.URL())
	working, killWorking := holdLifeLock(t, db)
	frozen, killFrozen := holdLifeLock(t, db)
	db.Exec(t, oldJoinSQL("working", working))
	db.Exec(t, oldJoinSQL("frozen", frozen))
	db.Exec(t, oldJoinSQL("pooled", `{"stripe": {}}`))
	db.Exec(t, oldJoinSQL("killed", `{"stripe": {"takeover": {"lock": 7}}}`))
	db.Exec(t, `UPDATE weir.relays SET seen_at = now() - interval '1 hour' WHERE owner = 'frozen'`)

	const all = "frozen (version 0.13.0), pooled (version 0.13.0), working (version 0.13.0)"
	refusedFor(t, migrations.CheckRelays(t.Context(), url), all)
	refusedFor(t, migrations.Up(t.Context(), url), all)
	if got := schemaVersion(t, db); got != migrations.Previous {
		t.Fatalf("the schema has version %d", got)
	}

	killWorking()
	killFrozen()
	db.Exec(t, `UPDATE weir.relays SET seen_at = now() - $1::interval WHERE owner = 'pooled'`, home.PresentFor)
	pgtest.Eventually(t, 30*time.Second, func() error { return migrations.CheckRelays(t.Context(), url) })
	succeeds(t, migrations.Up(t.Context(), url))
	complete(t, db)
}

// A restart of the server frees all locks, although their relays are about to connect again.
func TestRestartDoesNotEndARelay(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	url := pgtest.Installed(t, nil).URL("postgres")
	succeeds(t, migrations.Down(t.Context(), url))
	_, err := pgtest.OpenUnpooled(t, url).Exec(t.Context(), `
INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes)
VALUES ('a', '0.13.0', now(), pg_postmaster_start_time() - interval '1 second', '{"stripe": {"takeover": {"lock": 7}}}')`)
	succeeds(t, err)
	refusedFor(t, migrations.Up(t.Context(), url), "a (version 0.13.0)")
}

// An old relay that has joined goes on sending, even if it can't renew its row. So none may join after the first check.
func TestRelayThatJoinsDuringTheUpgradeStopsIt(t *testing.T) {
	db := released(t)
	joining, err := db.Pool().Begin(t.Context())
	succeeds(t, err)
	defer joining.Rollback(t.Context())
	_, err = joining.Exec(t.Context(), oldJoinSQL("late", `{}`))
	succeeds(t, err)

	ended := make(chan error, 1)
	go func() {
		ended <- migrations.UpWith(t.Context(), db.URL(), migrations.Options{LockTimeout: time.Minute})
	}()
	pgtest.Eventually(t, time.Minute, func() bool {
		return one[bool](t, db, `SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'weir.relays'::regclass AND NOT granted)`)
	})
	succeeds(t, joining.Commit(t.Context()))
	refusedFor(t, <-ended, "late (version 0.13.0)")
	if got := schemaVersion(t, db); got != migrations.Previous {
		t.Errorf("the schema has version %d", got)
	}
}

func TestUpgradeOfOlderReleasesIsRefusedBeforeAnyChange(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const leaseSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'r', 'test', '1', '{}');
UPDATE weir.deliveries SET state = 'leased', from_state = state, lease_token = 1, lease_owner = 'host:7',
       lease_expires_at = now() + interval '1 hour'`
	for _, release := range []struct {
		schema     int64
		runs, name string
	}{
		{2, leaseSQL, "host:7"},
		{37, `INSERT INTO weir.relays VALUES ('host:7', '0.2.0', now(), now(), '{}')`, "host:7 (version 0.2.0)"},
	} {
		db := pgtest.AtVersion(t, release.schema)
		db.Exec(t, release.runs)
		refusedFor(t, migrations.Up(t.Context(), db.URL()), release.name)
		for _, script := range []migrations.Script{{From: release.schema}, {From: release.schema, SingleTransaction: true}} {
			sql, err := script.SQL()
			succeeds(t, err)
			if err := psql(t, db, sql); err == nil || !strings.Contains(err.Error(), "relays are running: "+release.name) {
				t.Errorf("script %+v: want a refusal, got %v", script, err)
			}
		}
		if got := schemaVersion(t, db); got != release.schema {
			t.Errorf("the schema has gone from version %d to %d", release.schema, got)
		}
	}
}

// An idle relay of release 0.1.0 shows only by its stream.
func TestStreamOfTheFirstReleaseStopsTheUpgrade(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	db := pgtest.AtVersion(t, 2)
	db.Exec(t, `SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, db.Name())
	db.Exec(t, `INSERT INTO weir.checkpoints VALUES ($1, '1', 1, pg_current_wal_lsn(), '{}')`, db.Name())
	succeeds(t, migrations.CheckRelays(t.Context(), db.URL()))

	settings := db.Pool().Config().ConnConfig
	settings.RuntimeParams["replication"] = "database"
	stream, err := pgx.ConnectConfig(t.Context(), settings)
	succeeds(t, err)
	defer stream.Close(t.Context())
	stream.PgConn().Exec(t.Context(), `START_REPLICATION SLOT `+db.Name()+` LOGICAL 0/0 (proto_version '1', publication_names 'weir')`)
	pgtest.Eventually(t, time.Minute, func() bool { return migrations.CheckRelays(t.Context(), db.URL()) != nil })
	refusedFor(t, migrations.Up(t.Context(), db.URL()), "the reader of the slot "+db.Name())
	succeeds(t, stream.PgConn().Conn().Close())
}

func join(t *testing.T, db *pgtest.DB) home.Relay {
	t.Helper()
	me := home.Relay{Owner: "new", Version: "1.0.0", StartedAt: time.Now().Truncate(time.Microsecond), Lanes: map[string]home.Lane{}}
	succeeds(t, pgx.BeginFunc(t.Context(), pgtest.Open(t, db.URL(), nil), func(tx pgx.Tx) error {
		_, _, err := home.Present(t.Context(), tx, me)
		return err
	}))
	return me
}

func TestOnlyNewRelaysJoinTheNewSchema(t *testing.T) {
	db := pgtest.Migrated(t)
	join(t, db)
	_, err := db.Pool().Exec(t.Context(), oldJoinSQL("old", `{}`))
	if err == nil || !strings.Contains(err.Error(), "stop it and start the new release") {
		t.Errorf("want the old relay refused, got %v", err)
	}
	succeeds(t, migrations.Up(t.Context(), db.URL())) // beside the new relay
}

func TestRollbackWaitsForRelays(t *testing.T) {
	db := pgtest.Migrated(t)
	me := join(t, db)
	refusedFor(t, migrations.Down(t.Context(), db.URL()), "new (version 1.0.0)")
	succeeds(t, home.Leave(t.Context(), db.Pool(), me, ""))
	succeeds(t, migrations.Down(t.Context(), db.URL()))
	db.Exec(t, oldJoinSQL("old", `{}`))
}
