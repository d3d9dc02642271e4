package connect_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// ways are those to a server: directly, and through a real pooler.
var ways = map[string]func(t *testing.T, url string) string{
	"direct":      func(_ *testing.T, url string) string { return url },
	"session":     func(t *testing.T, url string) string { return pgtest.Pooler(t, url, "session") },
	"transaction": func(t *testing.T, url string) string { return pgtest.Pooler(t, url, "transaction") },
}

func open(t *testing.T, url string, size int, more map[string]string) *connect.Pool {
	t.Helper()
	pool, err := connect.Open(t.Context(), url, size, more)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

// Settings are in force whichever way a statement goes, for many at once, and nothing of them is left for the next
// client of a pooler.
func TestSettingsHold(t *testing.T) {
	t.Run("usual defaults", func(t *testing.T) { settingsHold(t) })
	t.Run("other defaults", func(t *testing.T) {
		settingsHold(t, `default_transaction_isolation = 'serializable'`)
	})
}

func settingsHold(t *testing.T, defaults ...string) {
	const ask = `SELECT current_setting('search_path') || '|' || current_setting('enable_seqscan') || '|' ||
		current_setting('transaction_isolation') || '|' || current_setting('transaction_read_only') || '|' || $1::text`
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			db := pgtest.New(t)
			for _, setting := range defaults {
				db.Exec(t, `ALTER DATABASE `+db.Name()+` SET `+setting)
			}
			url := way(t, db.URL())
			pool := open(t, url, 8, map[string]string{"enable_seqscan": "off"})
			var all sync.WaitGroup
			for i := range 16 {
				all.Go(func() {
					for j := range 20 {
						if err := settled(t.Context(), pool, ask, fmt.Sprint(i, "/", j)); err != nil {
							t.Error(err)
							return
						}
					}
				})
			}
			all.Wait()
			stranger, err := pgx.Connect(t.Context(), url+"&default_query_exec_mode=exec")
			if err != nil {
				t.Fatal(err)
			}
			defer stranger.Close(t.Context())
			for range 20 {
				var got string
				if err := stranger.QueryRow(t.Context(), `SELECT current_setting('search_path') || current_setting('enable_seqscan')`).Scan(&got); err != nil {
					t.Fatal(err)
				}
				if got != `"$user", publicon` {
					t.Fatalf("another client finds weir's settings: %s", got)
				}
			}
		})
	}
}

// settled asks alone and in a transaction.
func settled(ctx context.Context, pool *connect.Pool, ask, tag string) error {
	want := "pg_catalog, pg_temp|off|read committed|off|" + tag
	var alone, within string
	if err := pool.QueryRow(ctx, ask, tag).Scan(&alone); err != nil {
		return err
	}
	err := pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { return tx.QueryRow(ctx, ask, tag).Scan(&within) })
	if err != nil {
		return err
	}
	if alone != want || within != want {
		return fmt.Errorf("want %s, got %s alone and %s in a transaction", want, alone, within)
	}
	return nil
}

// A statement's outcome is known, and the connection free again, also where it fails in the middle or at its end.
func TestOutcomes(t *testing.T) {
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			db := pgtest.New(t)
			db.Exec(t, `CREATE TABLE public.t (n int PRIMARY KEY, m int UNIQUE DEFERRABLE INITIALLY DEFERRED)`)
			pool := open(t, way(t, db.URL()), 1, nil)
			ctx := t.Context()
			for range 3 { // the first time differs
				if _, err := pool.Exec(ctx, `TRUNCATE public.t`); err != nil {
					t.Fatal(err)
				}
				if tag, err := pool.Exec(ctx, `INSERT INTO public.t SELECT g, g FROM generate_series(1, $1::int) g`, 3); err != nil || tag.RowsAffected() != 3 {
					t.Fatalf("insert: %v, %v", tag, err)
				}
				if _, err := pool.Exec(ctx, `INSERT INTO public.t VALUES ($1, 9)`, 1); err == nil || !strings.Contains(err.Error(), "23505") {
					t.Errorf("want a duplicate, got %v", err)
				}
				// The commit refuses what the statement took.
				rows, err := pool.Query(ctx, `INSERT INTO public.t VALUES ($1, 1) RETURNING n`, 4)
				if err == nil {
					_, err = pgx.CollectRows(rows, pgx.RowTo[int])
				}
				if err == nil || !strings.Contains(err.Error(), "23505") {
					t.Errorf("want the commit's error, got %v", err)
				}
				if _, err := pool.Exec(ctx, `SELECT 1/(n-2) FROM public.t ORDER BY n`); err == nil || !strings.Contains(err.Error(), "22012") {
					t.Errorf("want a division by zero in the middle, got %v", err)
				}
				if err := pool.QueryRow(ctx, `SELECT n FROM public.t WHERE n = $1`, 77).Scan(new(int)); !errors.Is(err, pgx.ErrNoRows) {
					t.Errorf("want no rows, got %v", err)
				}
				if err := pool.QueryRow(ctx, `SELECT n FROM public.t WHERE n = $1`, 1).Scan(new(bool)); err == nil {
					t.Error("want an error from Scan")
				}
				if _, err := pool.Exec(ctx, `SELECT nothing`); err == nil || !strings.Contains(err.Error(), "42703") {
					t.Errorf("want an unknown column, got %v", err)
				}
				var n int
				if err := pool.QueryRow(ctx, `SELECT count(*) FROM public.t`).Scan(&n); err != nil || n != 3 {
					t.Errorf("want 3 rows, got %d, %v", n, err)
				}
			}
		})
	}
}

// A pooler is refused by name where a lock or a stream is needed; and everywhere, one without transactions.
func TestRefusedPoolers(t *testing.T) {
	db := pgtest.New(t)
	pool := open(t, pgtest.Pooler(t, db.URL(), "statement"), 1, nil)
	if err := pool.Ping(t.Context()); !errors.Is(err, connect.ErrPooler) || !strings.Contains(err.Error(), "transaction or session mode") {
		t.Errorf("statement mode: %v", err)
	}
	for _, mode := range []string{"session", "transaction"} {
		if _, err := connect.Direct(t.Context(), pgtest.Pooler(t, db.URL(), mode), nil, nil); !errors.Is(err, connect.ErrPooler) {
			t.Errorf("%s mode: %v", mode, err)
		}
	}
}

// A role's own statement_timeout holds at the start of each transaction behind a pooler. It may be shorter than a busy
// server needs for the statement that takes it back.
func TestTinyTimeoutBehindAPooler(t *testing.T) {
	db := pgtest.New(t)
	db.Exec(t, `ALTER DATABASE `+db.Name()+` SET statement_timeout = '1ms'`)
	pool := open(t, pgtest.Pooler(t, db.URL(), "transaction"), 4, nil)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 100 {
				_, err := pool.Exec(t.Context(), `SELECT pg_sleep(0.002)`)
				if err == nil {
					err = pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error {
						_, err := tx.Exec(t.Context(), `SELECT 1`)
						return err
					})
				}
				if err != nil && strings.Contains(err.Error(), "57014") { // PgBouncer's own statements have the timeout too, and end otherwise
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}
