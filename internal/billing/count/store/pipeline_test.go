package store

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/counttest"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

const (
	noteSQL    = `INSERT INTO public.notes VALUES ($1)`
	noRowSQL   = `DELETE FROM public.notes WHERE false`
	badDataSQL = `SELECT 1 / $1::int`
)

// notebook is a table, and a pipelined transaction on it.
type notebook struct {
	*testing.T
	db   *pgtest.DB
	wire *relaytest.Wire
	tx   *Pipeline
}

// inEachMode runs a case three times on one connection for each of the driver's modes: the first time, all is new to it.
func inEachMode(t *testing.T, run func(n notebook)) {
	db := pgtest.Migrated(t)
	db.Exec(t, `CREATE TABLE public.notes (n int)`)
	for _, mode := range []string{"cache_statement", "cache_describe", "exec", "simple_protocol"} {
		t.Run(mode, func(t *testing.T) {
			wire := relaytest.OpenWire(t, db.URL()+"&default_query_exec_mode="+mode)
			for range 3 {
				db.Exec(t, `DELETE FROM public.notes`)
				func() {
					tx, err := Begin(t.Context(), wire, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, &Wire{})
					if err != nil {
						t.Fatal(err)
					}
					defer tx.Rollback(t.Context()) //nolint:errcheck // it may be committed
					run(notebook{T: t, db: db, wire: wire, tx: tx})
				}()
			}
		})
	}
}

func (n notebook) note(value int) { n.tx.Queue("note", noteSQL, value) }

// commits checks what the table has after the commit.
func (n notebook) commits(want string) {
	n.Helper()
	if err := n.tx.Commit(n.Context()); err != nil {
		n.Fatal(err)
	}
	n.has(want)
}

func (n notebook) has(want string) {
	n.Helper()
	const sql = `SELECT coalesce(string_agg(n::text, ' ' ORDER BY n), '') FROM public.notes`
	if got := counttest.Text(n.T, n.db.Pool(), sql); got != want {
		n.Errorf("want the notes %q, got %q", want, got)
	}
}

// The server sees nothing wrong with the statement. Whatever the caller does about its error, nothing commits.
func TestBadAnswerNeverCommits(t *testing.T) {
	for name, between := range map[string]func(notebook){
		"unread":  func(notebook) {},
		"ignored": func(n notebook) { _ = n.tx.Await(n.Context()) },
		"savepoint": func(n notebook) {
			_ = n.tx.Try(n.Context(), func() error { n.note(2); return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inEachMode(t, func(n notebook) {
				n.note(1)
				n.tx.Queue("delete", noRowSQL).Changes(1)
				between(n)
				if err := n.tx.Commit(n.Context()); !errors.Is(err, ErrSkipped) || !strings.HasPrefix(err.Error(), "delete: ") {
					n.Errorf("want the error of the step delete, got %v", err)
				}
				n.has("")
			})
		})
	}
}

func TestTryTakesBackOnlyItsOwnStatements(t *testing.T) {
	inEachMode(t, func(n notebook) {
		ctx := n.Context()
		try := func(do func()) error { return n.tx.Try(ctx, func() error { do(); return nil }) }
		n.note(1)
		if err := try(func() { n.note(2) }); err != nil {
			n.Fatal(err)
		}
		err := try(func() {
			_ = try(func() { n.note(3) })
			n.note(4)
			n.tx.Queue("divide", badDataSQL, 0)
			n.note(5)
		})
		if !pgerr.Is(err, DataException) || !strings.HasPrefix(err.Error(), "divide: ") {
			n.Errorf("want the error of the step divide, got %v", err)
		}
		err = try(func() {
			n.note(6)
			n.tx.Queue("delete", noRowSQL).Changes(1)
		})
		if !errors.Is(err, ErrSkipped) {
			n.Errorf("want ErrSkipped, got %v", err)
		}
		n.note(7)
		n.commits("1 2 7")
	})
}

// The server refuses such a statement as soon as it is prepared.
func TestNewStatementFailsInsideItsSavepoint(t *testing.T) {
	inEachMode(t, func(n notebook) {
		n.note(1)
		err := n.tx.Try(n.Context(), func() error {
			n.tx.Queue("read", `SELECT FROM public.missing`)
			return nil
		})
		if !pgerr.Is(err, "42P01") { // undefined_table
			n.Errorf("want a missing table, got %v", err)
		}
		n.commits("1")
	})
}

// Postgres refuses to set the isolation level after a snapshot. So this shows that a cut's lock comes before its snapshot.
func TestCommandsRunBeforeTheSnapshot(t *testing.T) {
	inEachMode(t, func(n notebook) {
		n.tx.Command("begin", `LOCK TABLE public.notes; SET TRANSACTION ISOLATION LEVEL SERIALIZABLE`)
		n.note(1)
		n.commits("1")
	})
}

func TestStatementsRunInTheOrderOfTheCalls(t *testing.T) {
	inEachMode(t, func(n notebook) {
		const countSQL = `SELECT count(*) FROM public.notes`
		var queued, direct int
		n.note(1)
		n.tx.Queue("count", countSQL, pgx.QueryExecModeSimpleProtocol).Scan(&queued)
		n.note(2)
		if err := n.tx.QueryRow(n.Context(), countSQL).Scan(&direct); err != nil || queued != 1 || direct != 2 {
			n.Errorf("want 1 and then 2 notes, got %d and %d: %v", queued, direct, err)
		}
		n.tx.Command("set", `SET LOCAL jit = off`)
		if trips := n.wire.Trips(func() { _ = n.tx.Await(n.Context()) }); trips != 0 {
			n.Errorf("a command takes %d round trips", trips)
		}
		n.commits("1 2")
	})
}
