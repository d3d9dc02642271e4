package server_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// Of the sessions that wait for the rest of a request, only a relay's is ended, and only if it hasn't gone on. The other
// one has the same role and name, like an application that embeds a relay.
func TestOnlyARelaysHalfSentRequestIsEnded(t *testing.T) {
	for _, way := range []string{"direct", "pooler", "role"} {
		t.Run(way, func(t *testing.T) {
			ctx := t.Context()
			db := pgtest.Migrated(t)
			url := db.URL()
			watcher := url
			switch way {
			case "pooler":
				url = pgtest.Pooler(t, url, "transaction")
			case "role":
				url, _ = withRole(t, db)
				watcher = url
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
			other := pgtest.Open(t, watcher, machine.SessionParameters())
			store := machine.NewStore(other, machine.DefaultPolicy())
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
			if ended, err := server.EndHalfSent(ctx, other, first); err != nil || len(ended) > 0 {
				t.Errorf("ended %v, which had gone on: %v", ended, err)
			}
			if ended, err := server.EndHalfSent(ctx, other, onlyWait()); err != nil || len(ended) != 1 || ended[0] != pid {
				t.Errorf("ended %v, want %d: %v", ended, pid, err)
			}
		})
	}
}

// On a Unix socket, a relay's session whose result nobody takes is ended if it locks rows. A long read goes on.
func TestUnreadResultOnASocketIsEndedIfItLocksRows(t *testing.T) {
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cluster := pgtest.Installed(t, map[string]string{"unix_socket_directories": "."}) // its data folder
	files := cluster.Files()
	socket := fmt.Sprintf("host=%s port=%d user=postgres password=%s", files.Data, cluster.Port(), files.Password)
	other := pgtest.Open(t, cluster.URL("postgres"), nil)
	_, err := other.Exec(ctx, `CREATE TABLE public.rows AS SELECT generate_series(1, 1000) AS id`)
	must(err)
	leaveUnread := func(url, locking string) int32 {
		pool, err := connect.Open(ctx, url, 1, machine.SessionParameters())
		must(err)
		t.Cleanup(pool.Close)
		pool.HoldLifeLock()
		tx, err := pool.Begin(ctx)
		must(err)
		pg := tx.Conn().PgConn()
		t.Cleanup(func() {
			pg.Conn().Close()
			_ = tx.Rollback(ctx)
		})
		pg.Frontend().Send(&pgproto3.Query{String: `SELECT repeat('x', 100000) FROM public.rows ` + locking})
		must(pg.Frontend().Flush())
		pgtest.Eventually(t, 10*time.Second, func() (waits bool) {
			const sql = `SELECT wait_event IS NOT DISTINCT FROM 'ClientWrite' FROM pg_stat_activity WHERE pid = $1`
			must(other.QueryRow(ctx, sql, pg.PID()).Scan(&waits))
			return waits
		})
		return int32(pg.PID())
	}
	leaveUnread(socket, "")
	leaveUnread(cluster.URL("postgres"), "FOR SHARE") // tcp_user_timeout ends it, unless it moves
	locker := leaveUnread(socket, "FOR SHARE")

	var waits []string
	if must(other.QueryRow(ctx, `SELECT `+server.HalfSentSQL).Scan(&waits)); len(waits) != 1 {
		t.Fatalf("want one wait, got %q", waits)
	}
	if ended, err := server.EndHalfSent(ctx, other, waits[0]); err != nil || !slices.Equal(ended, []int32{locker}) {
		t.Errorf("ended %v, want %d: %v", ended, locker, err)
	}
}
