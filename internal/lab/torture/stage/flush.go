package stage

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Flush asks the next run to send all of a tenant's usage. The call times out at once, and its request stays.
func Flush(ctx context.Context, db *pgx.Conn, tenant string) error {
	const queryCanceled = "57014"
	_, err := db.Exec(ctx, `CALL weir.flush_usage($1, '-1 second')`, tenant)
	if failure, ok := errors.AsType[*pgconn.PgError](err); ok && failure.Code == queryCanceled {
		return nil
	}
	return err
}
