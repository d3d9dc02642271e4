package migrations_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// usage is the INSERT of the README, for one item.
func usage(ref, value string) string {
	return fmt.Sprintf(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ('t', '%s', 'test', '1', '{"value": "%s"}') ON CONFLICT DO NOTHING`, ref, value)
}

// pending lists the items that will be sent.
func pending(t *testing.T, db *pgtest.DB) string {
	t.Helper()
	return one[string](t, db, `SELECT coalesce(string_agg(concat(subject_ref, '=', payload->>'value'), ' ' ORDER BY subject_ref), '')
		FROM weir.items WHERE state = 'pending'`)
}

// After a cutover or a restore the sequence stands behind the ids that are there.
func TestSequenceBehind(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		SELECT 't', 'old' || i, 'test', '1', '{}' FROM generate_series(1, 100) i`)
	db.Exec(t, `SELECT setval('weir.outbox_id_seq', 1, false)`)
	for i := range 5 {
		db.Exec(t, usage(fmt.Sprint("new", i), "1"))
	}
	if n := one[int](t, db, `SELECT count(*) FROM weir.items WHERE subject_ref LIKE 'new%' AND state = 'pending'`); n != 5 {
		t.Errorf("want all 5 items, got %d", n)
	}
	if n := one[int](t, db, `SELECT count(*) - count(DISTINCT id) FROM weir.outbox`); n != 0 {
		t.Errorf("%d items share an id", n)
	}
}

// A session that has checked the sequence already meets ids that are taken: it draws others.
func TestIDsThatMeet(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, usage("a", "1")+";"+usage("b", "1")+";"+usage("c", "1")+`; SELECT setval('weir.outbox_id_seq', 1);`+usage("d", "1"))
	if got := one[string](t, db, `SELECT string_agg(id || subject_ref, ' ' ORDER BY id) FROM weir.items`); got != "1a 2b 3c 1000004d" {
		t.Errorf("got %s", got)
	}
}

// ON CONFLICT DO NOTHING skips items that exist with the same payload, and no others.
func TestAnotherPayload(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, usage("a", "1"))
	for name, tt := range map[string]struct {
		statement, code string
	}{
		"the same": {usage("a", "1"), ""},
		"another":  {usage("a", "2"), "WE001"},
		"another of one that has been sent": {`UPDATE weir.deliveries SET state = 'leased', from_state = state, lease_owner = 'w', lease_expires_at = now(), lease_token = 1;
			UPDATE weir.deliveries SET state = 'accepted', from_state = state, lease_owner = NULL, lease_expires_at = NULL, accepted_at = now();` + usage("a", "2"), "WE001"},
		"two in one statement": {strings.Replace(usage("b", "1"), " ON CONFLICT", `, ('t', 'b', 'test', '1', '{"value": "2"}') ON CONFLICT`, 1), "WE001"},
		"without the clause":   {strings.Replace(usage("a", "1"), "ON CONFLICT DO NOTHING", "", 1), "23505"},
	} {
		pg := refusal(t, db, tt.statement)
		if pg == nil && tt.code != "" || pg != nil && pg.Code != tt.code {
			t.Errorf("%s: want %q, got %v", name, tt.code, pg)
		}
		if tt.code == "WE001" && (pg.Hint == "" || !strings.Contains(pg.Message, "is there with another payload")) {
			t.Errorf("%s: want what to do, got %+v", name, pg)
		}
	}
}

// Two transactions that enqueue one identity at once don't see each other.
func TestTwoAtOnce(t *testing.T) {
	for _, tt := range []struct {
		name   string
		level  pgx.TxIsoLevel
		second string // its payload
		commit bool   // the first does
		code   string // what the second is told
		want   string
	}{
		{"the same", pgx.ReadCommitted, "1", true, "", "a=1"},
		{"another", pgx.ReadCommitted, "2", true, "WE001", "a=1"},
		{"another, the first rolls back", pgx.ReadCommitted, "2", false, "", "a=2"},
		{"another, repeatable read", pgx.RepeatableRead, "2", true, "40001", "a=1"},
		{"another, serializable", pgx.Serializable, "2", true, "40001", "a=1"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			begin := func() pgx.Tx {
				tx, err := db.Pool().BeginTx(t.Context(), pgx.TxOptions{IsoLevel: tt.level})
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { tx.Rollback(context.WithoutCancel(t.Context())) })
				if _, err := tx.Exec(t.Context(), `SELECT 1`); err != nil {
					t.Fatal(err)
				}
				return tx
			}
			first, second := begin(), begin()
			if _, err := first.Exec(t.Context(), usage("a", "1")); err != nil {
				t.Fatal(err)
			}
			done := make(chan error, 1)
			go func() {
				_, err := second.Exec(t.Context(), usage("a", tt.second))
				if err == nil {
					err = second.Commit(t.Context())
				}
				done <- err
			}()
			pgtest.Eventually(t, 10*time.Second, func() bool {
				return one[bool](t, db, `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')`)
			})
			end := first.Rollback
			if tt.commit {
				end = first.Commit
			}
			if err := end(t.Context()); err != nil {
				t.Fatal(err)
			}
			err := <-done
			if (err == nil) != (tt.code == "") || err != nil && !strings.Contains(err.Error(), tt.code) {
				t.Errorf("want %q, got %v", tt.code, err)
			}
			if got := pending(t, db); got != tt.want {
				t.Errorf("want %q, got %q", tt.want, got)
			}
		})
	}
}

// Also a role that may insert every column can't take ids from others, or times that stop the readers.
func TestProducersSetOnlyWhatIsTheirs(t *testing.T) {
	db := pgtest.Migrated(t)
	producer := role(t, db, `GRANT USAGE ON SCHEMA weir TO %s`, `GRANT INSERT ON weir.outbox TO %s`)
	long := fmt.Sprintf("repeat('x', %d)", 1<<20)
	for statement, code := range map[string]string{
		outbox():                                                  "",
		outbox("id = 1000"):                                       "42501",
		outbox("id = 0"):                                          "23514",
		outbox("id = -1000"):                                      "23514",
		outbox("inserted_at = 'infinity'"):                        "23514",
		outbox("inserted_at = now() + '1 hour'"):                  "42501",
		outbox("inserted_at = now() - interval '1 hour'"):         "42501",
		outbox("payload = jsonb_build_object('a', " + long + ")"): "23514",
		outbox("payload = jsonb_build_object('a', (SELECT jsonb_agg(1e99999) FROM generate_series(1, 11)))"): "23514",
		outbox("traceparent = " + long):       "23514",
		outbox("source = " + long):            "23514",
		outbox("quarantine_reason = " + long): "23514",
		outbox("subject_ref = 'a '"):          "23514",
		outbox("subject_ref = U&'a\\200B'"):   "23514",
		outbox("subject_ref = U&'e\\0301'"):   "23514",
	} {
		pg := as(t, db, producer, statement)
		if pg == nil && code != "" || pg != nil && pg.Code != code {
			t.Errorf("want %q, got %v:\n%.300s", code, pg, statement)
		}
	}
	pg := as(t, db, producer, outbox("subject_ref = U&'usage\\200B'"))
	if pg == nil || pg.ColumnName != "subject_ref" || !strings.Contains(pg.Message, "subject_ref contains U+200B at character 6") || pg.Hint == "" {
		t.Errorf("want column, character and place by name, got %+v", pg)
	}
}

// What has come back from a backup may have been sent so long ago that the provider would bill it again.
func TestRestoredRowsAreHeld(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, outbox("id = 7", "subject_ref = 'young'", "inserted_at = now() - interval '22 hours'"))
	db.Exec(t, outbox("id = 8", "subject_ref = 'old'", "inserted_at = now() - interval '25 hours'"))
	if got := one[string](t, db, `SELECT string_agg(concat_ws(' ', subject_ref, state, quarantine_reason), ', ' ORDER BY id) FROM weir.items`); got != "young pending, old quarantined restored" {
		t.Errorf("got %s", got)
	}
}

// An item's rows come and go together.
func TestHalvesStayTogether(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, usage("a", "1"))
	for statement, refused := range map[string]bool{
		`DELETE FROM weir.outbox`:                                         true,
		`DELETE FROM weir.deliveries`:                                     true,
		`TRUNCATE weir.outbox`:                                            true,
		`TRUNCATE weir.deliveries`:                                        true,
		`TRUNCATE weir.deliveries, weir.outbox`:                           false,
		`WITH d AS (DELETE FROM weir.deliveries) DELETE FROM weir.outbox`: false,
		`DELETE FROM weir.outbox WHERE false`:                             false,
	} {
		if pg := refusal(t, db, statement); (pg != nil) != refused || refused && (pg.Code != "23001" || pg.Hint == "") {
			t.Errorf("refused %v: got %v:\n%s", refused, pg, statement)
		}
	}
}

// A pooled connection has checked the sequence long ago. Since then, items were packed, and the sequence was set back among them.
func TestSequenceBehindPackedItems(t *testing.T) {
	db := pgtest.Migrated(t)
	pooled := session(t, db, "READ COMMITTED")
	_, err := pooled.Exec(t.Context(), usage("first", "1")+"; COMMIT")
	succeeds(t, err)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
		SELECT 't', n, 'test', jsonb_build_object('value', 1, 'timestamp', now() - interval '5 days') FROM generate_series(1, 100) n`)
	aged.Finish(t, db.Pool())
	if n := aged.Pack(t, db.Pool()); n != 100 {
		t.Fatalf("packed %d items, want 100", n)
	}
	db.Exec(t, `SELECT setval('weir.outbox_id_seq', 50)`)
	_, err = pooled.Exec(t.Context(), usage("new", "1"))
	succeeds(t, err)
	if id := one[int](t, db, `SELECT id FROM weir.items WHERE subject_ref = 'new'`); id <= 101 {
		t.Errorf("the new item has the id %d", id)
	}
}

// A restore of the data alone runs the triggers, and brings the deliveries before their items.
func TestRestoreOfTheDataAlone(t *testing.T) {
	db, restored := pgtest.Migrated(t), pgtest.Migrated(t)
	db.Exec(t, usage("sent", "1")+";"+acceptAll+";"+usage("open", "2")+";"+outbox("quarantine_reason = 'unclear'"))
	dump, err := client(t, db, "", "pg_dump", "--data-only", "--table=weir.outbox", "--table=weir.deliveries", "--table=weir.attention")
	succeeds(t, err)
	_, err = client(t, restored, dump, "psql", "--set=ON_ERROR_STOP=1")
	succeeds(t, err)
	restored.Exec(t, usage("sent", "1"))
	const items = `SELECT string_agg(i::text, ' ' ORDER BY id) FROM weir.items i`
	if got, want := one[string](t, restored, items), one[string](t, db, items); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}
