package ingest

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
	"github.com/weir-relay/weir/usage"
)

func one[T any](t *testing.T, db *pgtest.DB, query string, args ...any) T {
	t.Helper()
	var value T
	if err := db.Pool().QueryRow(t.Context(), query, args...).Scan(&value); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return value
}

// An event without a time counts once too, however late it is repeated.
func TestEventsWithoutTimeAreNeverForgotten(t *testing.T) {
	db := pgtest.Migrated(t)
	const record = `SELECT weir.record_usage('t', 'm', event_id => 'a')`
	if !one[bool](t, db, record) {
		t.Error("a new event isn't recorded")
	}
	db.Exec(t, `UPDATE weir.usage_events SET at = at - interval '10 years'`)
	if n, err := Forget(t.Context(), db.Pool(), time.Hour); n != 0 || err != nil {
		t.Errorf("%d events are forgotten, %v", n, err)
	}
	if one[bool](t, db, record) {
		t.Error("it counts again")
	}
}

const waitingSQL = `SELECT count(*) FROM weir.waiting_usage WHERE reason = 'forgotten'`

// An event never counts twice, even if its id has been forgotten.
func TestForget(t *testing.T) {
	db := pgtest.Migrated(t)
	forget := func(window time.Duration, want int64) {
		t.Helper()
		if n, err := Forget(t.Context(), db.Pool(), window); n != want || err != nil {
			t.Errorf("want %d events forgotten, got %d, %v", want, n, err)
		}
	}
	const record = `SELECT weir.record_usage('t', 'm', 1, $1, now() - $2::interval)`
	db.Exec(t, record, "old", "3 days")
	db.Exec(t, record, "new", "1 hour")
	forget(24*time.Hour, 0) // both were recorded just now
	if since := one[string](t, db, `SELECT since::text FROM weir.usage_memory`); since != "-infinity" {
		t.Errorf("want no change if nothing is forgotten, got %s", since)
	}
	db.Exec(t, `UPDATE weir.usage_events SET at = at - interval '2 days' WHERE event_id = 'old'`)
	db.Exec(t, `INSERT INTO weir.usage_events SELECT 's', i, 1, now() - interval '2 days' FROM generate_series(1, $1) i`, page)
	forget(24*time.Hour, page+1)
	forget(24*time.Hour, 0)

	// No relay has counted the first one.
	db.Exec(t, `UPDATE weir.usage_default SET inserted_at = now() - interval '2 days'`)
	db.Exec(t, record, "old", "3 days")
	if n := one[int](t, db, waitingSQL); n != 1 {
		t.Errorf("want the forgotten event to wait, got %d", n)
	}
	db.Exec(t, record, "late", "2 hours")
	if n := one[int](t, db, `SELECT count(*) FROM weir.usage`); n != 3 {
		t.Errorf("want 3 events, got %d", n)
	}

	// A longer window doesn't bring back what is forgotten.
	since := one[time.Time](t, db, `SELECT since FROM weir.usage_memory`)
	forget(100*24*time.Hour, 0)
	if now := one[time.Time](t, db, `SELECT since FROM weir.usage_memory`); !now.Equal(since) {
		t.Errorf("want %v to stay, got %v", since, now)
	}
}

// Events are sent again and again while weir forgets them at once: none counts twice, at any isolation level.
func TestForgetWhileRecording(t *testing.T) {
	db := pgtest.Migrated(t)
	ctx, cancel := context.WithCancel(t.Context())
	var forgetting, recording sync.WaitGroup
	forgetting.Go(func() {
		for ctx.Err() == nil {
			if _, err := Forget(ctx, db.Pool(), time.Millisecond); err != nil && ctx.Err() == nil {
				t.Error(err)
			}
		}
	})
	levels := []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable}
	began := time.Now()
	for _, level := range levels {
		recording.Go(func() {
			// A fast machine stays ahead of the events' times. Then they come again, until one is forgotten.
			for n := 0; n < 600 || one[int](t, db, waitingSQL) == 0 && time.Since(began) < time.Minute; n++ {
				i := n % 600
				id := fmt.Sprint(i / 3)
				e := usage.Event{TenantKey: "t", Meter: "m", Key: id, ID: id, At: began.Add(time.Duration(i/3) * 2 * time.Millisecond)}
				err := pgx.BeginTxFunc(ctx, db.Pool(), pgx.TxOptions{IsoLevel: level}, func(tx pgx.Tx) error {
					_, err := usage.Record(ctx, tx, e)
					return err
				})
				var pg *pgconn.PgError
				if err != nil && !(errors.As(err, &pg) && pg.Code == "40001") {
					t.Error(err)
				}
			}
		})
	}
	recording.Wait()
	cancel()
	forgetting.Wait()
	if twice := one[int](t, db, `SELECT count(*) FROM (SELECT FROM weir.usage GROUP BY key HAVING count(*) > 1) k`); twice > 0 {
		t.Errorf("%d events count twice", twice)
	}
	if n, waiting := one[int](t, db, `SELECT count(*) FROM weir.usage`), one[int](t, db, waitingSQL); n == 0 || waiting == 0 {
		t.Errorf("%d events are recorded, and %d wait: the test needs both", n, waiting)
	}
}
