package invoice

import "github.com/weir-relay/weir/reconcile"

// Config says whose invoices are compared with which items. All fields are required.
type Config struct {
	// DB reaches the database: a *pgxpool.Pool. Compare only reads it.
	DB reconcile.DB
	// Lane is the exporter of the items.
	Lane string
	// Records tell what an item counts for, and which meters there are.
	Records reconcile.Records
	// Provider reads the invoices of the same account.
	Provider Provider
}
