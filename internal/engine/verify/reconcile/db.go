package reconcile

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/core/fanout"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"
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

// ErrNotCompared is returned, wrapped, if the total of all databases isn't known. The provider wasn't asked, and nothing
// was changed. Test with errors.Is.
var ErrNotCompared = lane.ErrNotCompared
