package retention

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const keep = 40 * 24 * time.Hour

// items returns SQL that adds n items, which were enqueued and settled so many days ago.
func items(n int, lane, state string, enqueued, settled int) string {
	return fmt.Sprintf(`
SET LOCAL session_replication_role = replica;
ALTER TABLE weir.outbox DISABLE TRIGGER USER;
WITH o AS (
    INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload, inserted_at, identity)
    SELECT 't', ref, '%s', 'test', '1', '{}', now() - interval '%d days', sha256(ref::bytea)
      FROM (SELECT gen_random_uuid()::text AS ref FROM generate_series(1, %d)) refs
    RETURNING id, exporter
)
INSERT INTO weir.deliveries (id, exporter, state, last_error, accepted_at, confirmed_at, quarantine_reason, abandoned_at, abandoned_by, abandon_reason)
SELECT id, exporter, replace(s, 'abandoned', 'rejected'), 'e', at, CASE s WHEN 'confirmed' THEN at END, CASE s WHEN 'quarantined' THEN 'q' END,
       CASE s WHEN 'abandoned' THEN at END, CASE s WHEN 'abandoned' THEN 'ada' END, CASE s WHEN 'abandoned' THEN 'r' END
  FROM o, (VALUES ('%s', now() - interval '%d days')) v (s, at);
ALTER TABLE weir.outbox ENABLE TRIGGER USER;`, lane, enqueued, n, state, settled)
}

func storeOn(t *testing.T, url string) purge.Store {
	settings := machine.SessionParameters()
	delete(settings, "lock_timeout")
	return purge.Store{DB: pgtest.Open(t, url, settings)}
}

func text(t *testing.T, db *pgtest.DB, sql string) (s string) {
	t.Helper()
	if err := db.Pool().QueryRow(t.Context(), sql).Scan(&s); err != nil {
		t.Fatal(err)
	}
	return s
}

func everyState() (sql string) {
	for state := range strings.FieldsSeq("pending uncertain rejected quarantined abandoned accepted confirmed") {
		sql += items(1, "a", state, 100, 41)
	}
	return sql
}

func TestRemovesByTheRule(t *testing.T) {
	db := pgtest.Migrated(t)
	store := storeOn(t, db.URL())
	db.Exec(t, everyState()+items(1, "b", "confirmed", 100, 100)+items(1, "a", "confirmed", 100, 39)+items(2500, "a", "confirmed", 50, 50))
	for _, step := range []struct {
		rule purge.Retention
		old  Old
		left string
	}{
		{purge.Retention{Lane: "a", Keep: keep, KeepAbandoned: true}, Old{2501, 1}, "{1,2,3,4,5,6,8,9}"},
		{purge.Retention{Lane: "a", Keep: keep, Accepted: true}, Old{2, 0}, "{1,2,3,4,8,9}"},
	} {
		if old, err := Count(t.Context(), store, step.rule, 0); err != nil || old != step.old {
			t.Errorf("count: want %+v, got %+v, %v", step.old, old, err)
		}
		l := Lane{Store: store, Rule: step.rule}
		if n, err := l.Remove(t.Context()); err != nil || (Old{n, l.Unconfirmed}) != step.old {
			t.Errorf("remove: want %+v, got %d, %d, %v", step.old, n, l.Unconfirmed, err)
		}
		if got := text(t, db, `SELECT array_agg(id ORDER BY id)::text FROM weir.outbox`); got != step.left {
			t.Errorf("want %s left, got %s", step.left, got)
		}
	}
}

// Each call stands for another relay. Behind more items that stay than one call reads, those that become due go at
// once, and one that was settled long after it was enqueued goes when the round comes by.
func TestRemovesBehindItemsThatStay(t *testing.T) {
	db := pgtest.Migrated(t)
	store := storeOn(t, db.URL())
	const stay = (2*roundPages + 2) * page
	db.Exec(t, items(stay, "a", "accepted", 50, 50))
	removes := func(what string, want Old) {
		t.Helper()
		l := Lane{Store: store, Rule: purge.Retention{Lane: "a", Keep: keep}}
		if n, err := l.Remove(t.Context()); err != nil || (Old{n, l.Unconfirmed}) != want {
			t.Fatalf("%s: want %+v, got %d, %d, %v", what, want, n, l.Unconfirmed, err)
		}
	}
	removes("the first call", Old{0, roundPages * page})
	db.Exec(t, items(1, "a", "confirmed", 50, 50)+`UPDATE weir.deliveries SET state = 'confirmed', confirmed_at = accepted_at WHERE id = 1`)
	removes("an item has become due", Old{1, 2 * roundPages * page})
	removes("the round ends", Old{0, stay})
	removes("the next round", Old{1, stay})
}

func TestAttemptsStayWhileTheyMatter(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, everyState()+`
INSERT INTO weir.attempts (item_id, lease_token, at, number, may_have_arrived, outcome, exporter, relay)
SELECT i, 1, now() - interval '1 day' * CASE i WHEN 9 THEN 39 ELSE 41 END, 1, true, 'lost', 'lane' || i % 2, 'r' FROM generate_series(1, 2500) i`)
	if n, err := Attempts(t.Context(), storeOn(t, db.URL()), keep); err != nil || n != 2495 {
		t.Errorf("removed %d, %v", n, err)
	}
	if got := text(t, db, `SELECT array_agg(item_id ORDER BY item_id)::text FROM weir.attempts`); got != "{1,2,3,4,9}" {
		t.Errorf("want those of open and waiting items, and the young one, got %s", got)
	}
}

func TestEveryTableHasItsRetention(t *testing.T) {
	doc, err := os.ReadFile("../../../docs/reference/schema.md")
	if err != nil {
		t.Fatal(err)
	}
	_, tables, _ := strings.Cut(string(doc), "## All tables")
	for table := range strings.FieldsSeq(text(t, pgtest.Migrated(t), `
SELECT string_agg(relname, ' ') FROM pg_class WHERE relnamespace = 'weir'::regnamespace AND relkind IN ('r', 'p') AND NOT relispartition`)) {
		if !strings.Contains(tables, "`"+table+"`") {
			t.Errorf("docs/reference/schema.md doesn't say what keeps weir.%s from growing", table)
		}
	}
}

// The figures of docs/operate/retention.md. Full page images are left out.
func TestLogWrittenPerRemoval(t *testing.T) {
	pgtest.Long(t)
	const n = 20_000
	url := pgtest.Cluster(t, postgres.Options{Settings: map[string]string{"full_page_writes": "off", "autovacuum": "off"}}).URL("postgres")
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	pool := pgtest.Open(t, url, nil)
	after := func(sql string) (position int64) {
		if _, err := pool.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
		if err := pool.QueryRow(t.Context(), `SELECT pg_current_wal_insert_lsn() - '0/0'`).Scan(&position); err != nil {
			t.Fatal(err)
		}
		return position
	}
	// A broker's items are forgotten. Those of other lanes also pay for their row in weir.removed_items.
	after(`INSERT INTO weir.relays (owner, version, started_at, lanes) VALUES ('w', '1', now(), '{"events": {"type": "kafka"}}')`)
	for lane, most := range map[string]int64{"events": 300, "stripe": 600} {
		before := after(`DO $$ BEGIN ` + items(n, lane, "confirmed", 50, 50) + ` END $$`)
		l, began := Lane{Store: storeOn(t, url), Rule: purge.Retention{Keep: keep}}, time.Now()
		removed, err := l.Remove(t.Context())
		rate, bytes := n/time.Since(began).Seconds(), (after(`SELECT`)-before)/n
		t.Logf("%s: %.0f items a second, %d B an item", lane, rate, bytes)
		if err != nil || removed != n || bytes > most {
			t.Errorf("%s: want %d removed at up to %d B each, got %d, %v", lane, n, most, removed, err)
		}
	}
}
