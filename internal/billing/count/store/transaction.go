package store

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// DB is a pool of connections to the primary.
type DB interface {
	BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error)
}

// Queryer is a pgx connection or pool.
type Queryer interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Reading runs do in a read-only transaction.
func Reading(ctx context.Context, db DB, do func(pgx.Tx) error) error {
	return pgx.BeginTxFunc(ctx, db, pgx.TxOptions{AccessMode: pgx.ReadOnly}, do)
}

// Querying runs do without a transaction if db allows that, and otherwise in a read-only one.
func Querying(ctx context.Context, db DB, do func(Queryer) error) error {
	if direct, ok := db.(Queryer); ok {
		return do(direct)
	}
	return Reading(ctx, db, func(tx pgx.Tx) error { return do(tx) })
}

// Writing runs do in a transaction.
func Writing(ctx context.Context, db DB, do func(pgx.Tx) error) error {
	return pgx.BeginTxFunc(ctx, db, pgx.TxOptions{}, do)
}

// ExecAlone runs a statement in a transaction of its own.
func ExecAlone(ctx context.Context, db DB, sql string, args ...any) error {
	return Writing(ctx, db, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, sql, args...)
		return err
	})
}

// BeginSQL comes first in a cut.
//
// THE ORDER MATTERS: the lock comes before the transaction's snapshot. A cut that waited for a rewriting ALTER TABLE
// under an older snapshot would see an empty table, and move the cursor past its rows. If somebody truncates the edges
// or customers and fills them again, it would bill as if there were none.
const BeginSQL = cursor.Settings + `
LOCK TABLE ONLY %s, weir.edges, weir.customers IN ACCESS SHARE MODE;
SET LOCAL enable_indexscan = on;
SET LOCAL enable_bitmapscan = on;
SET LOCAL enable_tidscan = on;
SET LOCAL enable_nestloop = on;
SET LOCAL enable_hashagg = on;
SET LOCAL enable_sort = off;
SET LOCAL max_parallel_workers_per_gather = 0;
SET LOCAL work_mem = '64MB'`

// EmitPlanSQL has the windows, of which there are many, found by their index.
const EmitPlanSQL = `SET LOCAL lock_timeout = '250ms'; SET LOCAL enable_hashjoin = off; SET LOCAL enable_mergejoin = off`

// interruptSQL waits for a running cut, and keeps further ones out. One that has taken its snapshot already fails, so no
// window emits by what this transaction is about to change.
const interruptSQL = `
SET LOCAL lock_timeout = '30s';
SET LOCAL jit = off;
UPDATE weir.cursors SET cut = cut + 1 WHERE source = 'usage'`

// Interrupt makes tx the only writer of windows. The windows that it makes belong to the database with that label.
func Interrupt(ctx context.Context, tx pgx.Tx, label string) error {
	_, err := tx.Exec(ctx, LabelSQL(label)+interruptSQL)
	return fetch.Wrap("lock weir.cursors", err)
}

// Interrupting runs do in a transaction that has interrupted counting.
func Interrupting(ctx context.Context, db DB, label string, do func(pgx.Tx) error) error {
	return Writing(ctx, db, func(tx pgx.Tx) error {
		if err := Interrupt(ctx, tx, label); err != nil {
			return err
		}
		return do(tx)
	})
}

// LabelSQL tells the statements and triggers of a transaction that the database is one of several. The configuration
// takes only labels that need no escapes.
func LabelSQL(label string) string {
	if label == "" {
		return ""
	}
	return "SET LOCAL weir.label = '" + label + "';"
}
