package connect_test

import (
	"os"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/walend"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/machine"
)

// The server's own log counts what a query costs behind a pooler. Many hosts give their roles a statement_timeout.
func TestStatementsBehindAPooler(t *testing.T) {
	pgtest.LongCore(t)
	server := pgtest.Cluster(t, postgres.Options{
		NoFsync:  true,
		Settings: map[string]string{"log_statement": "all", "statement_timeout": "2min"},
	})
	pool := open(t, pgtest.Pooler(t, server.URL("postgres"), "transaction"), 1, machine.SessionParameters())
	logged := func() int {
		log, err := os.ReadFile(server.Log())
		if err != nil {
			t.Fatal(err)
		}
		return len(regexp.MustCompile(`LOG:  (statement:|execute) `).FindAll(log, -1))
	}
	costs := func(what string, want int, ask func() error) {
		t.Helper()
		for i := range 3 {
			before := logged()
			if err := ask(); err != nil {
				t.Fatal(err)
			}
			if got := logged() - before; i > 0 && got != want { // the first time, it is also described
				t.Errorf("%s takes %d statements, want %d", what, got, want)
			}
		}
	}
	costs("a query", 2, func() error { return pool.QueryRow(t.Context(), `SELECT $1::int`, 1).Scan(new(int)) })
	wal := walend.Reader{DB: pool, Servers: &walend.Servers{}}
	costs("the end of the WAL", 1, func() error {
		_, err := wal.Read(t.Context(), 0)
		return err
	})
}

// Whatever another client leaves in the pooler's session, a statement runs once, with weir's settings.
func TestDefaultsThatChangeBehindAPooler(t *testing.T) {
	const insert = `
INSERT INTO public.t
SELECT current_setting('transaction_isolation') FROM pg_sleep($1)
RETURNING pg_backend_pid()`
	for _, left := range []string{
		`default_transaction_isolation = 'repeatable read'`,
		`default_transaction_read_only = on`,
		`statement_timeout = '100ms'`,
	} {
		t.Run(left, func(t *testing.T) {
			ctx := t.Context()
			db := pgtest.New(t)
			db.Exec(t, `CREATE TABLE public.t (isolation text)`)
			url := pgtest.Pooler(t, db.URL(), "transaction")
			pool := open(t, url, 1, nil)
			if _, err := pool.Exec(ctx, insert, 0); err != nil {
				t.Fatal(err)
			}
			stranger, err := pgx.Connect(ctx, url+"&application_name=weir&default_query_exec_mode=simple_protocol")
			if err != nil {
				t.Fatal(err)
			}
			defer stranger.Close(ctx)
			var theirs, ours int
			if err := stranger.QueryRow(ctx, `SELECT pg_backend_pid(); SET `+left).Scan(&theirs); err != nil {
				t.Fatal(err)
			}
			if err := pool.QueryRow(ctx, insert, 0.15).Scan(&ours); err != nil || ours != theirs {
				t.Fatalf("in session %d, want %d: %v", ours, theirs, err)
			}
			var got string
			err = db.Pool().QueryRow(ctx, `SELECT string_agg(isolation, ', ') FROM public.t`).Scan(&got)
			if err != nil || got != "read committed, read committed" {
				t.Errorf("the rows are %q: %v", got, err)
			}
		})
	}
}

// Without BEGIN and COMMIT, the caller still learns of a commit that fails, and lock_timeout still holds.
func TestImplicitTransactionFails(t *testing.T) {
	db := pgtest.New(t)
	db.Exec(t, `CREATE TABLE public.t (n int UNIQUE DEFERRABLE INITIALLY DEFERRED)`)
	for _, mode := range []string{"cache_describe", "exec", "simple_protocol"} {
		t.Run(mode, func(t *testing.T) {
			ctx := t.Context()
			db.Exec(t, `DELETE FROM public.t`)
			url := pgtest.Pooler(t, db.URL(), "transaction") + "&default_query_exec_mode=" + mode
			pool := open(t, url, 1, map[string]string{"lock_timeout": "50ms"})
			insert := func(n int, want string) {
				t.Helper()
				err := pool.QueryRow(ctx, `INSERT INTO public.t VALUES ($1) RETURNING n`, n).Scan(new(int))
				if pgerr.State(err) != want || want == "" && err != nil {
					t.Errorf("insert %d: want the state %q, got %v", n, want, err)
				}
			}
			insert(1, "") // only a statement that has just succeeded goes without BEGIN
			insert(1, "23505")
			insert(2, "")
			err := pgx.BeginFunc(ctx, db.Pool(), func(tx pgx.Tx) error {
				_, err := tx.Exec(ctx, `LOCK public.t`)
				insert(3, "55P03")
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}
