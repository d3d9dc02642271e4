package invoice

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// DB reaches the database: a *pgxpool.Pool.
type DB interface {
	reconcile.DB
	BeginTx(context.Context, pgx.TxOptions) (pgx.Tx, error)
}

// Config says whose invoices are compared with which items. All fields but Databases and WriteOffUpTo are
// required.
type Config struct {
	// DB keeps the results. Compare only reads it.
	DB DB
	// Databases are all that bill to the account, if there are several. DB is the first.
	Databases []Database
	// Lane is the exporter of the items.
	Lane string
	// Records tell what an item counts for, and which meters there are.
	Records reconcile.Records
	// Provider reads the invoices of the same account.
	Provider Provider
	// WriteOffUpTo has the meters with a standing policy, by event name, and the most that it writes off for a line.
	WriteOffUpTo map[string]decimal.Decimal
}

// Database is one of several that bill to the same account.
type Database struct {
	Label string
	DB    DB
	// Check returns why the database can't be relied on now, as a copy that isn't adopted can't.
	Check func(context.Context) error
}

// hasPolicy reports whether a meter has a standing policy.
func (c *Config) hasPolicy(meter string) bool {
	_, has := c.WriteOffUpTo[meter]
	return has
}

// policyActor makes the decisions that need no person.
const policyActor = "weir"

// inOrder runs steps until one fails.
func inOrder(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Ago returns the time that lies so far back by the database's clock, for Query.Since.
func Ago(ctx context.Context, db reconcile.DB, age time.Duration) (now time.Time, err error) {
	err = db.QueryRow(ctx, `SELECT now()`).Scan(&now)
	return now.Add(-age), machine.Wrap("read the database's clock", err)
}
