package connect_test

import (
	"context"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A relay's transactions have a limit, directly and through a pooler.
func TestRelaysTransactionsHaveALimit(t *testing.T) {
	db := pgtest.New(t)
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			tx, err := open(t, way(t, db.URL()), 1, machine.SessionParameters()).Begin(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer tx.Rollback(context.WithoutCancel(t.Context())) //nolint:errcheck // it only read
			var limit string
			err = tx.QueryRow(t.Context(), `SHOW idle_in_transaction_session_timeout`).Scan(&limit)
			if err != nil || limit != "30s" {
				t.Errorf("the limit is %q: %v", limit, err)
			}
		})
	}
}

// The server releases the lock of a client that sends nothing more, or takes no more rows. A long statement goes on.
func TestFrozenClientLosesItsLocks(t *testing.T) {
	pgtest.Long(t)
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.New(t)
			pool := open(t, way(t, db.URL()), 1, connect.LimitWait(map[string]string{}, 2*time.Second))
			for _, last := range []string{"", `SELECT repeat('x', 100000) FROM generate_series(1, 100000)`} {
				ctx, cancel := context.WithCancel(t.Context())
				tx, err := pool.Begin(ctx)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := tx.Exec(ctx, `SELECT pg_advisory_xact_lock(1), pg_sleep(3)`); err != nil {
					t.Fatal(err)
				}
				if last != "" {
					tx.Conn().PgConn().Exec(ctx, last) // nobody reads the result
				}
				pgtest.Eventually(t, time.Minute, func() (free bool) {
					err := db.Pool().QueryRow(ctx, `SELECT pg_try_advisory_xact_lock(1)`).Scan(&free)
					return err == nil && free
				})
				cancel()
				_ = tx.Rollback(ctx) // the session has ended
			}
			if _, err := pool.Exec(t.Context(), `SELECT 1`); err != nil {
				t.Errorf("afterwards: %v", err)
			}
		})
	}
}
