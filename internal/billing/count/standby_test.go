package count

import (
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// Neither retention nor new partitions cancel a reader on a standby, until the wait reaches its limit.
func TestLocksWaitForReadersOnAStandby(t *testing.T) {
	pgtest.Long(t)
	for name, slot := range map[string]string{"with a slot": "standby", "without": ""} {
		t.Run(name, func(t *testing.T) { waitForStandby(t, slot) })
	}
}

func waitForStandby(t *testing.T, slot string) {
	server := pgtest.Installed(t, map[string]string{"autovacuum": "off"})
	url := server.URL("postgres")
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	db, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	exec := func(sql string) {
		t.Helper()
		if _, err := db.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	becomes := func(sql, want string) {
		t.Helper()
		pgtest.Eventually(t, time.Minute, func() bool { return text(t, db, `SELECT coalesce((`+sql+`)::text, 'NULL')`) == want })
	}
	exec(api)
	if slot != "" {
		exec(`SELECT pg_create_physical_replication_slot('` + slot + `', true)`)
	}
	standby, err := server.Standby(t.Context(), map[string]string{
		"hot_standby_feedback": "on", "wal_receiver_status_interval": "1s", "max_standby_streaming_delay": "0", "primary_slot_name": slot,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = standby.Stop() })
	becomes(`SELECT count(*) FROM (SELECT backend_xmin FROM pg_stat_replication UNION ALL SELECT s.xmin FROM pg_replication_slots s) f
	          WHERE backend_xmin IS NOT NULL`, "1")
	conn, err := pgx.Connect(t.Context(), standby.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	onStandby := func(sql string) error {
		_, err := conn.Exec(t.Context(), sql)
		return err
	}
	replayed := func() {
		t.Helper()
		becomes(`SELECT replay_lsn >= '`+text(t, db, `SELECT pg_current_wal_flush_lsn()::text`)+`' FROM pg_stat_replication`, "true")
	}
	const trim = `SELECT weir.trim_usage('0')`
	c := cutter(t, url)
	dump := func() {
		t.Helper()
		exec(`INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'api')`)
		cutAll(t, c)
		replayed()
		if err := onStandby(`BEGIN ISOLATION LEVEL REPEATABLE READ; LOCK TABLE weir.usage IN ACCESS SHARE MODE; SELECT FROM weir.usage`); err != nil {
			t.Fatal(err)
		}
		for _, call := range []string{trim, `SELECT weir.extend_usage()`} {
			if got := text(t, db, `SELECT coalesce((`+call+`)::text, 'NULL')`); got != "NULL" {
				t.Fatalf("%s hasn't asked the standby: %s", call, got)
			}
		}
		exec(`UPDATE weir.standby_wait SET until = now()`) // 30 seconds pass
		becomes(trim, "0")
		becomes(`SELECT weir.extend_usage()`, "0")
		replayed()
		if err := onStandby(`SELECT FROM weir.usage`); err != nil {
			t.Fatalf("the reader was cancelled: %v", err)
		}
	}

	dump()
	if err := onStandby(`COMMIT`); err != nil {
		t.Fatal(err)
	}
	becomes(trim, "1")

	exec(`UPDATE weir.standby_wait SET until = now()`)
	dump()
	exec(`UPDATE weir.standby_wait SET since = since - interval '12 hours'`)
	becomes(trim, "1")
	becomes(`SELECT weir.extend_usage() > 0`, "true")
}
