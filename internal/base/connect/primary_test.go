package connect_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// Who has made a session read-only by default decides whether weir connects, and whether it writes.
func TestFence(t *testing.T) {
	const (
		database = `ALTER DATABASE DB SET default_transaction_read_only = on; `
		role     = `ALTER ROLE CURRENT_USER IN DATABASE DB SET default_transaction_read_only = `
	)
	for _, tt := range []struct{ name, set, url, want string }{
		{"the database", database, "", "fenced"},
		{"overridden by the role", database + role + "off", "", "writes"},
		{"overridden by the URL", database, "&default_transaction_read_only=off", "writes"},
		{"only the role", role + "on", "", "reads"},
	} {
		for name, way := range ways {
			t.Run(tt.name+"/"+name, func(t *testing.T) {
				db := pgtest.New(t)
				db.Exec(t, `CREATE TABLE public.t (); `+strings.ReplaceAll(tt.set, "DB", db.Name()))
				pool := open(t, way(t, db.URL())+tt.url, 1, nil)
				for range 3 { // behind a pooler, a statement's first run is different
					_, reading := pool.Exec(t.Context(), `SELECT FROM public.t`)
					_, alone := pool.Exec(t.Context(), `INSERT INTO public.t DEFAULT VALUES`)
					within := pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error {
						_, err := tx.Exec(t.Context(), `INSERT INTO public.t DEFAULT VALUES`)
						return err
					})
					var got string
					switch {
					case errors.Is(reading, connect.ErrFenced) && errors.Is(alone, connect.ErrFenced) && errors.Is(within, connect.ErrFenced):
						got = "fenced"
					case reading == nil && alone == nil && within == nil:
						got = "writes"
					case reading == nil && pgerr.Is(alone, "25006") && pgerr.Is(within, "25006"):
						got = "reads"
					}
					if got != tt.want {
						t.Fatalf("want %q, got these errors: %v; %v; %v", tt.want, reading, alone, within)
					}
				}
			})
		}
	}
}

// A transaction that begins read-only stays so.
func TestReadOnlyTransaction(t *testing.T) {
	db := pgtest.New(t)
	for name, way := range ways {
		pool := open(t, way(t, db.URL()), 1, nil)
		for _, options := range []pgx.TxOptions{{AccessMode: pgx.ReadOnly}, {BeginQuery: "BEGIN READ ONLY"}} {
			var readOnly string
			err := pgx.BeginTxFunc(t.Context(), pool, options, func(tx pgx.Tx) error {
				return tx.QueryRow(t.Context(), `SHOW transaction_read_only`).Scan(&readOnly)
			})
			if err != nil || readOnly != "on" {
				t.Errorf("%s, %+v: transaction_read_only is %q: %v", name, options, readOnly, err)
			}
		}
	}
}

// A pool that only reads leaves a fenced server too, as the console's must. It comes back when the fence is lifted.
func TestReaderLeavesAFencedServer(t *testing.T) {
	pgtest.Long(t)
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			server := pgtest.Installed(t, nil)
			url := way(t, server.URL("postgres"))
			console := open(t, url, 1, map[string]string{"default_transaction_read_only": "on"})
			console.PingAfter(0)
			for _, step := range []struct {
				value string
				want  error
			}{{"off", nil}, {"on", connect.ErrFenced}, {"off", nil}} {
				must(t, server.Set(t.Context(), "default_transaction_read_only", step.value))
				pgtest.Eventually(t, 10*time.Second, func() bool {
					_, err := console.Exec(t.Context(), `SELECT 1`)
					return errors.Is(err, step.want)
				})
			}
		})
	}
}

// A pool whose only connection waits on the former primary finds the new one. Connections that lead there already stay,
// and so do those of other pools.
func TestConnectionsToTheFormerPrimaryAreDropped(t *testing.T) {
	pgtest.Long(t)
	former, next := pgtest.Installed(t, nil).URL("postgres"), pgtest.Installed(t, nil).URL("postgres")
	name, err := proxy.New(host(t, former))
	must(t, err)
	t.Cleanup(name.Close)
	url := strings.Replace(former, host(t, former), name.Address(), 1)
	pool, other := open(t, url, 1, nil), open(t, url, 1, nil)
	ctx, cancel := context.WithTimeout(pool.Tie(t.Context()), time.Minute)
	defer cancel()
	direct := func(url string) *pgx.Conn {
		conn, err := connect.Direct(ctx, url, nil, nil)
		must(t, err)
		t.Cleanup(func() { _ = conn.Close(ctx) })
		return conn
	}
	behind, ahead := direct(former), direct(next)
	busy, err := pool.Begin(ctx)
	must(t, err)
	unrelated, err := other.Begin(ctx)
	must(t, err)

	changes := make(chan struct{}, 10)
	go pool.Follow(ctx, func() { changes <- struct{}{} })
	if _, err := busy.Exec(ctx, `SELECT pg_sleep(4)`); err != nil || len(changes) > 0 {
		t.Errorf("a long statement on the primary was disturbed: %v", err)
	}
	name.Redirect(host(t, next))
	if _, err := busy.Exec(ctx, `SELECT pg_sleep(600)`); err == nil || !strings.Contains(err.Error(), "no longer the primary") {
		t.Errorf("the statement on the former primary ends with %v", err)
	}
	_ = busy.Rollback(ctx) // its connection is gone
	pgtest.Eventually(t, 10*time.Second, func() bool { return len(changes) == 1 })
	if behind.Ping(ctx) == nil {
		t.Error("the tied connection to the former primary is still open")
	}
	must(t, errors.Join(pool.Ping(ctx), ahead.Ping(ctx), unrelated.Commit(ctx)))
}
