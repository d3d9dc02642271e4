// Package fetch runs a query and reads its rows. Every error begins with the name of the step that failed.
package fetch

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// DB is a pool, a connection or a transaction.
type DB interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}

// Writer is a DB that also runs statements without rows.
type Writer interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}

// Result is a query that has been sent, or has failed. It holds its connection until it is read.
type Result struct {
	step string
	rows pgx.Rows
	err  error
}

// Rows sends a query.
func Rows(ctx context.Context, db DB, step, sql string, args ...any) Result {
	rows, err := db.Query(ctx, sql, args...)
	return Of(step, rows, err)
}

// Of returns the result of a query that the caller has sent.
func Of(step string, rows pgx.Rows, err error) Result {
	return Result{step: step, rows: rows, err: err}
}

// One reads the only row into columns. Otherwise its error is pgx.ErrNoRows or pgx.ErrTooManyRows.
func (r Result) One(columns ...any) error {
	if r.err == nil {
		_, r.err = pgx.CollectExactlyOneRow(r.rows, func(row pgx.CollectableRow) (any, error) {
			return nil, row.Scan(columns...)
		})
	}
	return Wrap(r.step, r.err)
}

// Each reads one row after the other into columns, and calls do for each.
func (r Result) Each(columns []any, do func() error) error {
	if r.err == nil {
		_, r.err = pgx.ForEachRow(r.rows, columns, do)
	}
	return Wrap(r.step, r.err)
}

// Value returns the only column of the only row.
func Value[T any](ctx context.Context, db DB, step, sql string, args ...any) (value T, err error) {
	err = Rows(ctx, db, step, sql, args...).One(&value)
	return value, err
}

// Values returns the only column of all rows.
func Values[T any](ctx context.Context, db DB, step, sql string, args ...any) ([]T, error) {
	return Collect(Rows(ctx, db, step, sql, args...), pgx.RowTo[T])
}

// Structs returns all rows. The exported fields of T are the columns, in their order.
func Structs[T any](ctx context.Context, db DB, step, sql string, args ...any) ([]T, error) {
	return Collect(Rows(ctx, db, step, sql, args...), pgx.RowToStructByPos[T])
}

// Fields returns all rows of a result. columns says which fields of a T they go into.
func Fields[T any](r Result, columns func(*T) []any) ([]T, error) {
	return Collect(r, func(row pgx.CollectableRow) (value T, err error) {
		err = row.Scan(columns(&value)...)
		return value, err
	})
}

// Collect returns what read makes of each row.
func Collect[T any](r Result, read pgx.RowToFunc[T]) (all []T, _ error) {
	if r.err == nil {
		all, r.err = pgx.CollectRows(r.rows, read)
	}
	return all, Wrap(r.step, r.err)
}

// Digest reads a column that has a SHA-256, such as an item's identity.
type Digest [32]byte

// ScanBytes implements pgtype.BytesScanner.
func (d *Digest) ScanBytes(column []byte) error {
	copy(d[:], column)
	return nil
}

// Wrap names the step that failed. It returns nil for nil.
func Wrap(step string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", step, err)
}
