package lane

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/machine"
)

// DB is what the reconciler needs of a database: a *pgxpool.Pool.
type DB interface {
	Begin(ctx context.Context) (pgx.Tx, error)
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
	Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error)
}

// Database is one of the databases that bill to an account. The provider has one sum for all of them.
type Database struct {
	Label string // "" if it is the only one
	DB    DB
	// PeriodEnds is as in Config, by the billing periods that this database knows. It may be nil.
	PeriodEnds func(ctx context.Context, tenants []string, times []time.Time) ([]time.Time, error)
}

// Wrap puts the label before an error, if there is one of each.
func (d Database) Wrap(err error) error { return fanout.Wrap(d.Label, err) }

// Fenced runs a statement that must change one row. It returns stale if it doesn't.
func Fenced(ctx context.Context, db machine.DB, stale error, sql string, args ...any) error {
	tag, err := db.Exec(ctx, sql, args...)
	if err == nil && tag.RowsAffected() != 1 {
		return stale
	}
	return err
}
