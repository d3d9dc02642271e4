package server_test

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/core/server"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// Of the sessions that wait for the rest of a request, only a relay's is ended, and only if it hasn't gone on. The other
// one has the same role and name, like an application that embeds a relay.
func TestOnlyARelaysHalfSentRequestIsEnded(t *testing.T) {
	for _, way := range []string{"direct", "pooler"} {
		t.Run(way, func(t *testing.T) {
			ctx := t.Context()
			db := pgtest.Migrated(t)
			url := db.URL()
			if way == "pooler" {
				url = pgtest.Pooler(t, url, "transaction")
			}
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			begin := func(ofRelay bool) (*pgconn.PgConn, int32) {
				pool, err := connect.Open(ctx, url, 1, machine.SessionParameters())
				must(err)
				t.Cleanup(pool.Close)
				if ofRelay {
					pool.HoldLifeLock()
				}
				tx, err := pool.Begin(ctx)
				must(err)
				t.Cleanup(func() { _ = tx.Rollback(context.WithoutCancel(ctx)) })
				var pid int32
				must(tx.QueryRow(ctx, `SELECT pg_backend_pid()`).Scan(&pid))
				return tx.Conn().PgConn(), pid
			}
			sendHalf := func(pg *pgconn.PgConn, pid int32, sql string) {
				pg.Frontend().Send(&pgproto3.Parse{Query: sql})
				pg.Frontend().Send(&pgproto3.Bind{})
				pg.Frontend().Send(&pgproto3.Execute{})
				must(pg.Frontend().Flush())
				pgtest.Eventually(t, 10*time.Second, func() (waits bool) {
					must(db.Pool().QueryRow(ctx, `SELECT (query = $2 AND wait_event = 'ClientRead') IS TRUE FROM pg_stat_activity WHERE pid = $1`, pid, sql).Scan(&waits))
					return waits
				})
			}
			store := machine.NewStore(pgtest.Open(t, db.URL(), machine.SessionParameters()), machine.DefaultPolicy())
			onlyWait := func() string {
				seen, err := store.Survey(ctx, []string{"stripe"})
				if must(err); len(seen.HalfSent) != 1 {
					t.Fatalf("want the relay's wait alone, got %q", seen.HalfSent)
				}
				return seen.HalfSent[0]
			}

			stranger, strangerPID := begin(false)
			sendHalf(stranger, strangerPID, "SELECT 1")
			begin(true) // it is between two statements
			relay, pid := begin(true)
			sendHalf(relay, pid, "SELECT 1")
			first := onlyWait()
			sendHalf(relay, pid, "SELECT 2")
			if ended, err := server.EndHalfSent(ctx, db.Pool(), first); err != nil || len(ended) > 0 {
				t.Errorf("ended %v, which had gone on: %v", ended, err)
			}
			if ended, err := server.EndHalfSent(ctx, db.Pool(), onlyWait()); err != nil || len(ended) != 1 || ended[0] != pid {
				t.Errorf("ended %v, want %d: %v", ended, pid, err)
			}
		})
	}
}
