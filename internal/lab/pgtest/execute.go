package pgtest

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
)

// execute runs SQL on a connection of its own.
func execute(ctx context.Context, url, sql string) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	_, err = conn.Exec(ctx, sql)
	return errors.Join(err, conn.Close(ctx))
}
