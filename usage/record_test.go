package usage

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func one[T any](t *testing.T, db *pgtest.DB, query string, args ...any) T {
	t.Helper()
	var value T
	if err := db.Pool().QueryRow(t.Context(), query, args...).Scan(&value); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return value
}

// rows lists weir.usage.
func rows(t *testing.T, db *pgtest.DB) string {
	t.Helper()
	return one[string](t, db, `
SELECT coalesce(string_agg(concat_ws(' ', tenant_key, meter, value, CASE WHEN at <> inserted_at THEN at AT TIME ZONE 'UTC' END, dimensions, key), '; ' ORDER BY value), '')
  FROM weir.usage`)
}

// within runs do in a transaction that commits.
func within(t *testing.T, conn interface {
	Begin(context.Context) (pgx.Tx, error)
}, do func(pgx.Tx) error) error {
	t.Helper()
	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	outcome := do(tx)
	if err := tx.Commit(t.Context()); err != nil && outcome == nil {
		t.Fatal(err)
	}
	return outcome
}

// ways are Record, RecordSQL and Copy, each in a transaction of its own.
var ways = map[string]func(*testing.T, *pgtest.DB, ...Event) (int, error){
	"pgx": func(t *testing.T, db *pgtest.DB, events ...Event) (n int, err error) {
		err = within(t, db.Application(t), func(tx pgx.Tx) error {
			n, err = Record(t.Context(), tx, events...)
			return err
		})
		return n, err
	},
	"pgx, simple protocol": func(t *testing.T, db *pgtest.DB, events ...Event) (n int, err error) {
		err = within(t, simple(t, db), func(tx pgx.Tx) error {
			n, err = Record(t.Context(), tx, events...)
			return err
		})
		return n, err
	},
	"database/sql": func(t *testing.T, db *pgtest.DB, events ...Event) (int, error) {
		pool := stdlib.OpenDBFromPool(db.Application(t))
		defer pool.Close()
		tx, err := pool.BeginTx(t.Context(), nil)
		if err != nil {
			t.Fatal(err)
		}
		n, err := RecordSQL(t.Context(), tx, events...)
		if end := tx.Commit(); end != nil && err == nil {
			t.Fatal(end)
		}
		return n, err
	},
	"COPY": func(t *testing.T, db *pgtest.DB, events ...Event) (int, error) {
		var n int64
		err := within(t, db.Application(t), func(tx pgx.Tx) (err error) {
			n, err = Copy(t.Context(), tx, slices.Values(events))
			return err
		})
		return int(n), err
	},
	"COPY, simple protocol": func(t *testing.T, db *pgtest.DB, events ...Event) (int, error) {
		var n int64
		err := within(t, simple(t, db), func(tx pgx.Tx) (err error) {
			n, err = Copy(t.Context(), tx, slices.Values(events))
			return err
		})
		return int(n), err
	},
}

// simple is a connection as some have it behind a pooler.
func simple(t *testing.T, db *pgtest.DB) *pgx.Conn {
	t.Helper()
	config, err := pgx.ParseConfig(pgtest.Pooled(t, db.URL()))
	if err != nil {
		t.Fatal(err)
	}
	config.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close(context.WithoutCancel(t.Context())) })
	return conn
}

func TestRecord(t *testing.T) {
	at := time.Date(2026, 3, 1, 13, 59, 59, 999_999_999, time.FixedZone("", 3600)) // rounded, it would be in the next hour
	for name, record := range ways {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			n, err := record(t, db,
				Event{TenantKey: "t", Meter: "m"},
				Event{TenantKey: "t", Meter: "m", Value: "2.50"},
				Event{TenantKey: "t\t\\N\n\"é", Meter: "m", Value: "123456789012345678901234567890.12345678901234567891", At: at,
					Dimensions: map[string]string{"region": "eu\n", "a": "1"}, Key: "k"},
				Event{TenantKey: "t", Meter: "m", Value: "-1e-3"})
			if n != 4 || err != nil {
				t.Fatalf("want 4 events, got %d, %v", n, err)
			}
			got := strings.ReplaceAll(rows(t, db), "2.50", "2.5") // COPY drops the zero
			const want = "t m -0.001 {}; t m 1 {}; t m 2.5 {}; t\t\\N\n\"é m 123456789012345678901234567890.12345678901234567891 " +
				`2026-03-01 12:59:59.999999 {"a": "1", "region": "eu\n"} k`
			if got != want {
				t.Errorf("want %s\n got %s", want, got)
			}
			if n, err := record(t, db); n != 0 || err != nil {
				t.Errorf("want nothing of nothing, got %d, %v", n, err)
			}
		})
	}
}

func TestRecordWithIDs(t *testing.T) {
	for name, record := range ways {
		if strings.HasPrefix(name, "COPY") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			a := Event{TenantKey: "t", Meter: "m", Value: "1", ID: "a", At: time.Date(2026, 3, 1, 0, 0, 0, 1, time.UTC)}
			b := Event{TenantKey: "t", Meter: "m", Value: "2", ID: "b", Source: "s"}
			if n, err := record(t, db, a, b, a); n != 2 || err != nil {
				t.Fatalf("want 2 new events, got %d, %v", n, err)
			}
			changed, old := a, a
			changed.Value, old.ID = "3", "old"
			db.Exec(t, `UPDATE weir.usage_memory SET since = '2026-03-02Z'`)
			n, err := record(t, db, a, changed, b, old, Event{TenantKey: "t", Meter: "m", Value: "4"})
			var refused *RefusedError
			if n != 2 || !errors.As(err, &refused) || !slices.Equal(refused.Events, []Refusal{{1, "a", Different}}) {
				t.Fatalf("want event 1 refused, and the old event kept, got %d, %v", n, err)
			}
			if !strings.Contains(err.Error(), "event 1 (a) is recorded with other content") {
				t.Errorf("want the event and the reason, got %v", err)
			}
			if got, want := rows(t, db), "t m 1 2026-03-01 00:00:00 {}; t m 2 {}; t m 4 {}"; got != want {
				t.Errorf("want %s, got %s", want, got)
			}
		})
	}
}

func TestRollbackRecordsNothing(t *testing.T) {
	db := pgtest.Migrated(t)
	e := Event{TenantKey: "t", Meter: "m", ID: "a"}
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if n, err := Record(t.Context(), tx, e); n != 1 || err != nil {
		t.Fatalf("got %d, %v", n, err)
	}
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	if n, err := ways["pgx"](t, db, e); n != 1 || err != nil {
		t.Errorf("want the event to be new after a rollback, got %d, %v", n, err)
	}
}

// A bad event is named, and sends nothing.
func TestInvalidEvent(t *testing.T) {
	db := pgtest.Migrated(t)
	for name, record := range ways {
		_, err := record(t, db, Event{TenantKey: "t", Meter: "m"}, Event{TenantKey: "t", Meter: "m", Value: "12,5"})
		var field *FieldError
		if !errors.As(err, &field) || !strings.Contains(err.Error(), `event 1: value is "12,5": need a decimal number`) {
			t.Errorf("%s: want an error that names event 1 and its value, got %v", name, err)
		}
	}
	if _, err := ways["COPY"](t, db, Event{TenantKey: "t", Meter: "m", ID: "a"}); err == nil || !strings.Contains(err.Error(), "use Record") {
		t.Errorf("want COPY to refuse an ID, got %v", err)
	}
	if got := rows(t, db); got != "" {
		t.Errorf("want nothing recorded, got %s", got)
	}
}

// The privileges that doc.go promises are enough.
func TestProducersPrivileges(t *testing.T) {
	db := pgtest.Migrated(t)
	role := pgx.Identifier{"producer_" + db.Name()}.Sanitize()
	db.Exec(t, `CREATE ROLE `+role)
	t.Cleanup(func() {
		ctx := context.WithoutCancel(t.Context())
		db.Pool().Exec(ctx, `DROP OWNED BY `+role) //nolint:errcheck // the next one tells
		if _, err := db.Pool().Exec(ctx, `DROP ROLE `+role); err != nil {
			t.Error(err)
		}
	})
	db.Exec(t, `GRANT USAGE ON SCHEMA weir TO `+role)
	db.Exec(t, `GRANT INSERT (tenant_key, meter, value, at, dimensions, key) ON weir.usage TO `+role)
	db.Exec(t, `GRANT EXECUTE ON FUNCTION weir.record_events TO `+role)
	err := within(t, db.Pool(), func(tx pgx.Tx) error {
		_, err := tx.Exec(t.Context(), `SET LOCAL ROLE `+role)
		_, plain := Record(t.Context(), tx, Event{TenantKey: "t", Meter: "m"})
		_, named := Record(t.Context(), tx, Event{TenantKey: "t", Meter: "m", ID: "a"})
		_, copied := Copy(t.Context(), tx, slices.Values([]Event{{TenantKey: "t", Meter: "m"}}))
		return errors.Join(err, plain, named, copied)
	})
	if err != nil {
		t.Error(err)
	}
}
