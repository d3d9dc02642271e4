package invoice

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/reconcile"
)

// DB reaches the database: a *pgxpool.Pool.
type DB interface {
	reconcile.DB
	BeginTx(context.Context, pgx.TxOptions) (pgx.Tx, error)
}

// Config says whose invoices are compared with which items. All fields are required.
type Config struct {
	// DB is only read by Compare.
	DB DB
	// Lane is the exporter of the items.
	Lane string
	// Records tell what an item counts for, and which meters there are.
	Records reconcile.Records
	// Provider reads the invoices of the same account.
	Provider Provider
}
