package count

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

// This file tells a person whose lock keeps usage waiting.

// cutTables are those of weir's tables that a cut needs.
var cutTables = []string{"weir.usage", "weir.usage_partitions", "weir.cursors", "weir.meters", "weir.edges", "weir.customers",
	"weir.windows", "weir.strays", "weir.seen", "weir.flushes"}

// holder describes the transaction that has locked one of the tables, or else has been writing to one for longest. No cut
// waits for those that only write usage, customers or edges.
func holder(ctx context.Context, db machine.DB, tables ...string) string {
	open, _ := machine.Transactions(ctx, db) // then it is unknown
	var writer string
	for _, t := range open {
		switch {
		case !slices.Contains(tables, t.Table):
		case t.Holds():
			return t.Who
		case !slices.Contains([]string{"weir.usage", "weir.customers", "weir.edges"}, t.Table):
			writer = cmp.Or(writer, t.Who)
		}
	}
	return cmp.Or(writer, "an unknown transaction")
}

// blame adds to the error of a lock's timeout who holds a lock on one of the tables.
func blame(ctx context.Context, db DB, err error, tables ...string) error {
	if machine.IsLocked(err) {
		_ = pgx.BeginTxFunc(ctx, db, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error { // else it stays as it is
			err = fmt.Errorf("%w; a lock is held by %s: end it", err, holder(ctx, tx, tables...))
			return nil
		})
	}
	return err
}
