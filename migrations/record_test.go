package migrations_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// recorded lists the rows of weir.usage.
func recorded(t *testing.T, db *pgtest.DB) string {
	t.Helper()
	return one[string](t, db, `SELECT coalesce(string_agg(concat_ws(' ', tenant_key, meter, value, dimensions, key), '; ' ORDER BY value, tenant_key), '') FROM weir.usage`)
}

// waiting lists the ids of the old events that wait for a person.
func waiting(t *testing.T, db *pgtest.DB) string {
	t.Helper()
	return one[string](t, db, `SELECT concat(string_agg(data ->> 'event_id', ' ' ORDER BY id)) FROM weir.waiting_usage`)
}

func TestRecordUsage(t *testing.T) {
	db := pgtest.Migrated(t)
	for _, tt := range []struct {
		call string // the arguments
		want any    // what is returned, or the SQLSTATE
	}{
		{`'t', 'm'`, true},
		{`'t', 'm'`, true}, // without an id each call counts
		{`'t', 'm', 2.50, 'a'`, true},
		{`'t', 'm', 2.5, 'a'`, false},
		{`'t', 'm', 2.5, 'a', source => 'other'`, true},
		{`'t', 'm', 3, 'a'`, "WE001"},
		{`'u', 'm', 2.5, 'a'`, "WE001"},
		{`'t', 'm', 2.5, 'a', key => 'k'`, "WE001"},
		{`'t', 'm', 2.5, 'a', '2026-03-01'`, "WE001"},
		{`'t', 'm', 12345678901234567890.12345678901234567890, 'b', '2026-03-01Z', '{"region": "eu", "size": 1.0}', 'k'`, true},
		{`'t', 'm', 12345678901234567890.1234567890123456789, 'b', '2026-03-01 01:00+01', '{"size": 1, "region": "eu"}', 'k'`, false},
		{`'t', 'm', 'NaN', 'c'`, "23514"},
		{`'t', 'm', NULL, 'd'`, true},
		{`'t', 'm', NULL, 'd'`, false},
		{`'t', 'm', 1, 'd'`, false}, // as earlier releases recorded it
		{`'t', 'm', -1, 'd'`, "WE001"},
		{`'t', 'm', 1, ''`, "23514"},
		{`NULL, 'm'`, "23502"},
	} {
		var got bool
		err := db.Pool().QueryRow(t.Context(), `SELECT weir.record_usage(`+tt.call+`)`).Scan(&got)
		var pg *pgconn.PgError
		if errors.As(err, &pg) && pg.Code != tt.want || pg == nil && (err != nil || got != tt.want) {
			t.Errorf("%s: want %v, got %v, %v", tt.call, tt.want, got, err)
		}
	}
	const want = `t m 1 {}; t m 1 {}; t m 2.50 {}; t m 2.5 {}; t m 12345678901234567890.12345678901234567890 {"size": 1.0, "region": "eu"} k; t m {}`
	if got := recorded(t, db); got != want {
		t.Errorf("want %s\n got %s", want, got)
	}
}

// weir.record_usage records a new event itself, and weir.record_events judges its repeat. They must agree on its content.
func TestRepeatOfAnyEventIsRecognized(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE COLLATION public.any_case (provider = icu, locale = 'und-u-ks-level2', deterministic = false)`)
	for i, arguments := range []string{
		`'T' COLLATE public.any_case, 'M', key => 'K'`,
		`'t', 'm', NULL, dimensions => NULL, source => NULL`,
		`'t', 'm', -2.50, dimensions => 'null'`,
		`'t"\é', 'm', 0.1234567890123456789012345, key => ''`,
		`'t', 'm', 1e20, at => '2026-03-01 01:02:03.456789+05:30', dimensions => '{"size": 1.0}'`,
	} {
		call := fmt.Sprintf(`SELECT weir.record_usage(%s, event_id => '%d')`, arguments, i)
		if first, again := one[bool](t, db, call), one[bool](t, db, call); !first || again {
			t.Errorf("%s: got %t, and then %t", arguments, first, again)
		}
	}
}

// One bad event of a call costs the others nothing.
func TestRecordEvents(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `SELECT weir.record_usage('t', 'm', 7, 'there')`)
	db.Exec(t, `UPDATE weir.usage_memory SET since = '2026-02-01Z'`)
	got := one[string](t, db, `SELECT string_agg(concat(n, reason), ' ' ORDER BY n) FROM weir.record_events('[
		{"n": 0, "tenant_key": "t", "meter": "m", "value": "0.1"},
		{"n": 1, "tenant_key": "t", "meter": "m", "value": 7, "event_id": "there"},
		{"n": 2, "tenant_key": "t", "meter": "m", "value": 8, "event_id": "there"},
		{"n": 3, "tenant_key": "t", "meter": "m", "value": 2, "event_id": "new"},
		{"n": 4, "tenant_key": "t", "meter": "m", "value": 2, "event_id": "new"},
		{"n": 5, "tenant_key": "t", "meter": "m", "value": 3, "event_id": "new"},
		{"n": 6, "tenant_key": "t", "meter": "m", "value": 4, "event_id": "old", "at": "2026-01-31T23:59:59Z"},
		{"n": 7, "tenant_key": "t", "meter": "m", "value": 5, "event_id": "late", "at": "2026-02-01T00:00:00Z"},
		{"n": 8, "tenant_key": "t", "meter": "m", "value": 6, "at": "2026-01-31T23:59:59Z"}]')`)
	if want := "1existing 2different 4existing 5different"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
	if got, want := recorded(t, db), "t m 0.1 {}; t m 2 {}; t m 5 {}; t m 6 {}; t m 7 {}"; got != want {
		t.Errorf("want %s, got %s", want, got)
	}
	if got := waiting(t, db); got != "old" {
		t.Errorf("want the old event to wait, got %q", got)
	}
	if got := one[int](t, db, `SELECT count(*) FROM weir.record_events('[]')`); got != 0 {
		t.Errorf("want nothing of nothing, got %d", got)
	}
}

// An old event waits unless weir knows that it isn't a repeat.
func TestOldEventWaitsOnlyIfItMayBeARepeat(t *testing.T) {
	const (
		hour   = `date_trunc('hour', now() - interval '9 days', 'UTC')`
		usual  = `'t', 'm', 5, 'e', ` + hour + ` + '30 min'`
		window = `INSERT INTO weir.windows (source, tenant_key, meter, from_at, dimensions, to_at, aggregate, rows, value, total, last_at)
			SELECT 'usage', '%s', 'm', at, '{}', at + '1 hour', 'sum', 1, 5, 5, at FROM (SELECT ` + hour + ` + '%s') h (at);`
	)
	used := fmt.Sprintf(window, "t", "0")
	db := pgtest.Migrated(t)
	db.Exec(t, `UPDATE weir.usage_memory SET since = now() - interval '7 days'`)
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode) VALUES ('m', 'sum', 'test')`)
	tx := session(t, db, "READ COMMITTED")
	for name, c := range map[string]struct{ before, call, want string }{
		"no usage": {``, usual, "recorded"},
		"usage of other hours and tenants": {
			fmt.Sprintf(window, "t", "-1 hour") + fmt.Sprintf(window, "t", "1 hour") + fmt.Sprintf(window, "u", "0"), usual, "recorded"},
		"a new uncounted row":  {`INSERT INTO weir.usage (tenant_key, meter) VALUES ('u', 'm')`, usual, "recorded"},
		"no quantity":          {used, `'t', 'm', NULL, 'e', ` + hour, "recorded"},
		"usage in its hour":    {used, usual, "waits 5"},
		"a count":              {used + `UPDATE weir.meters SET aggregate = 'count'`, usual, "waits 1"},
		"a level":              {`UPDATE weir.meters SET aggregate = 'last'`, usual, "waits 5"},
		"windows may be gone":  {``, `'t', 'm', 5, 'e', now() - interval '40 days'`, "waits 5"},
		"several databases":    {`UPDATE weir.cursors SET checked_as = 'a'`, usual, "waits 5"},
		"an old uncounted row": {`INSERT INTO weir.usage (tenant_key, meter, inserted_at) VALUES ('u', 'm', ` + hour + `)`, usual, "waits 5"},
		"usage without a meter": {`INSERT INTO weir.strays VALUES ('usage', 't', 'm', ` + hour + `, '{}', '', now(), 1, 5, 1, 5, 5, now())`,
			usual, "waits 5"},
		"written-off usage": {`INSERT INTO weir.written_off_strays VALUES ('t', 'm', ` + hour + `, 1, 5, now())`, usual, "waits 5"},
		"an invalid value":  {used, `'t', 'm', 'NaN', 'e', ` + hour, "23514"},
	} {
		var got string
		_, err := tx.Exec(t.Context(), c.before+`; SELECT weir.record_usage(`+c.call+`), weir.record_usage(`+c.call+`)`)
		if pg, refused := errors.AsType[*pgconn.PgError](err); refused {
			got, err = pg.Code, nil
		} else if err == nil {
			err = tx.QueryRow(t.Context(), `SELECT concat((SELECT 'recorded' FROM weir.usage WHERE tenant_key = 't'),
				(SELECT 'waits ' || (usage ->> 'value') FROM weir.waiting_usage))`).Scan(&got)
		}
		if got != c.want || err != nil {
			t.Errorf("%s: want %s, got %s, %v", name, c.want, got, err)
		}
		if _, err := tx.Exec(t.Context(), `ROLLBACK AND CHAIN`); err != nil {
			t.Fatal(err)
		}
	}
}

// Who sends an event again while it is being recorded waits for the outcome.
func TestRecordUsageAtOnce(t *testing.T) {
	pgtest.LongCore(t)
	for _, level := range []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable} {
		for name, tt := range map[string]struct {
			end   string // of the first
			value int    // of the second
			want  any    // of the second: as in TestRecordUsage
			alone any    // the same if its snapshot is older than the first's end
		}{
			"the same":     {"COMMIT", 1, false, "40001"},
			"another":      {"COMMIT", 2, "WE001", "40001"},
			"rolled back":  {"ROLLBACK", 1, true, true},
			"another then": {"ROLLBACK", 2, true, true},
		} {
			t.Run(string(level)+"/"+name, func(t *testing.T) {
				db := pgtest.Migrated(t)
				first, second := session(t, db, "READ COMMITTED"), session(t, db, string(level))
				if _, err := first.Exec(t.Context(), `SELECT weir.record_usage('t', 'm', 1, 'a')`); err != nil {
					t.Fatal(err)
				}
				var got bool
				done := make(chan error)
				go func() {
					done <- second.QueryRow(t.Context(), `SELECT weir.record_usage('t', 'm', $1::int, 'a')`, tt.value).Scan(&got)
				}()
				awaitLock(t, db)
				if _, err := first.Exec(t.Context(), tt.end); err != nil {
					t.Fatal(err)
				}
				err := <-done
				want := tt.want
				if level != pgx.ReadCommitted {
					want = tt.alone
				}
				var pg *pgconn.PgError
				if errors.As(err, &pg) && pg.Code != want || pg == nil && (err != nil || got != want) {
					t.Errorf("want %v, got %v, %v", want, got, err)
				}
			})
		}
	}
}

// Calls that hold the same events in different orders don't end in a deadlock, and each event counts once.
func TestRecordEventsInAnyOrder(t *testing.T) {
	db := pgtest.Migrated(t)
	var all sync.WaitGroup
	for worker := range 4 {
		all.Go(func() {
			for round := range 20 {
				_, err := db.Pool().Exec(t.Context(), `
SELECT weir.record_events(jsonb_agg(jsonb_build_object('n', i, 'event_id', `+fmt.Sprint(round)+` || '/' || i, 'tenant_key', 't', 'meter', 'm') ORDER BY hashint4(i # `+fmt.Sprint(worker)+`)))
  FROM generate_series(1, 50) i`)
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if n := one[int](t, db, `SELECT count(*) FROM weir.usage`); n != 1000 {
		t.Errorf("want 1000 events once, got %d", n)
	}
}

// An event that is forgotten while a transaction runs isn't counted by it again, and a new one is recorded.
func TestForgottenMeanwhile(t *testing.T) {
	const again = `SELECT weir.record_usage('t', 'm', 1, 'a', '2026-03-01Z')`
	for _, level := range []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable} {
		t.Run(string(level), func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, again)
			tx := session(t, db, string(level))
			if _, err := tx.Exec(t.Context(), `SELECT FROM weir.usage`); err != nil { // takes the snapshot
				t.Fatal(err)
			}
			db.Exec(t, `UPDATE weir.usage_memory SET since = '2026-04-01Z'`)
			db.Exec(t, `DELETE FROM weir.usage_events`)
			var refused string
			err := tx.QueryRow(t.Context(), `SELECT concat(string_agg(n || ' ' || reason, ', ')) FROM weir.record_events('[
				{"n": 0, "tenant_key": "t", "meter": "m", "event_id": "a", "at": "2026-03-01Z"},
				{"n": 1, "tenant_key": "t", "meter": "m", "event_id": "b", "at": "2026-04-01Z"},
				{"n": 2, "tenant_key": "t", "meter": "m", "event_id": "c"}]')`).Scan(&refused)
			if err != nil || refused != "" {
				t.Fatalf("want no event refused, got %s, %v", refused, err)
			}
			if _, err := tx.Exec(t.Context(), `COMMIT`); err != nil {
				t.Fatal(err)
			}
			got := one[string](t, db, `SELECT (SELECT count(*) FROM weir.usage) || ' ' || string_agg(event_id, ' ' ORDER BY event_id)
				FROM weir.usage_events`)
			if got != "3 a b c" || waiting(t, db) != "a" {
				t.Errorf("want 3 rows, all ids, and a waiting, got %s and %q", got, waiting(t, db))
			}
		})
	}
	t.Run("while it waits", func(t *testing.T) {
		db := pgtest.Migrated(t)
		db.Exec(t, again)
		forgets, records := session(t, db, "READ COMMITTED"), session(t, db, "READ COMMITTED")
		if _, err := forgets.Exec(t.Context(), `DELETE FROM weir.usage_events`); err != nil {
			t.Fatal(err)
		}
		done := make(chan error)
		go func() {
			_, err := records.Exec(t.Context(), again+`; COMMIT`)
			done <- err
		}()
		awaitLock(t, db)
		db.Exec(t, `UPDATE weir.usage_memory SET since = '2026-04-01Z'`)
		if _, err := forgets.Exec(t.Context(), `COMMIT`); err != nil {
			t.Fatal(err)
		}
		if err := <-done; err != nil || waiting(t, db) != "a" || recorded(t, db) != "t m 1 {}" {
			t.Errorf("want it to wait, got %q, the rows %s, %v", waiting(t, db), recorded(t, db), err)
		}
	})
}

// awaitLock returns when a session of the database waits for another.
func awaitLock(t *testing.T, db *pgtest.DB) {
	t.Helper()
	pgtest.Eventually(t, 10*time.Second, func() bool {
		return one[bool](t, db, `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')`)
	})
}

// session is a connection with an open transaction.
func session(t *testing.T, db *pgtest.DB, level string) *pgx.Conn {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), db.URL())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.WithoutCancel(t.Context())) })
	if _, err := conn.Exec(t.Context(), `BEGIN ISOLATION LEVEL `+level); err != nil {
		t.Fatal(err)
	}
	return conn
}
