package connect

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

type labelKey struct{}

// ForJob has a Pool end each statement with a comment that names a job. So pg_stat_statements and the server's log
// show what each job costs.
func ForJob(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, labelKey{}, "\n-- job "+strconv.QuoteToASCII(name))
}

func label(ctx context.Context) string {
	text, _ := ctx.Value(labelKey{}).(string)
	return text
}

func (t *tx) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	return t.Tx.Query(ctx, sql+label(ctx), args...)
}

func (t *tx) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	return t.Tx.QueryRow(ctx, sql+label(ctx), args...)
}

func (t *tx) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	return t.Tx.Exec(ctx, sql+label(ctx), args...)
}
