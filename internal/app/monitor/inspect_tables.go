package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/engine/count"
)

// checkTables warns of writes to attached and subscribed tables that can escape unnoticed.
func checkTables(ctx context.Context, in *Inspection) error {
	for _, views := range []string{
		`SELECT 'source_' || source FROM weir.cursors WHERE source <> 'usage'`,
		`SELECT 'subscription_' || name FROM weir.subscriptions`,
	} {
		var all []string
		err := in.DB.QueryRow(ctx, `SELECT ARRAY(SELECT unwatched FROM (`+views+`) v (name), weir.view_problem(name) WHERE unwatched <> '' ORDER BY name)`).Scan(&all)
		if err != nil && !pgerr.Missing(err) { // a role need not read the cursors that it doesn't move
			return err
		}
		for _, unwatched := range all {
			in.Add(count.Unwatched, "compare the table's set-up with docs/relay/tables.md", "%s", unwatched)
		}
	}
	return nil
}
