package count

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

const plannedSQL = `
INSERT INTO weir.planned_meters (meter, aggregate, dimensions, unit)
SELECT meter, aggregate, dimensions, unit FROM jsonb_to_recordset($1::text::jsonb) AS g ` + planSQL

// Announce lets weir.usage_so_far total the meters that no relay has stored yet. It decides nothing about billing, and
// does nothing without meters or without the privilege.
func Announce(ctx context.Context, db store.DB, meters map[string]Meter) error {
	if len(meters) == 0 {
		return nil
	}
	return fetch.Wrap("store the meters for weir.usage_so_far", store.Writing(ctx, db, func(tx pgx.Tx) error {
		var may bool
		err := tx.QueryRow(ctx, `SELECT has_table_privilege(to_regclass('weir.planned_meters'), 'DELETE') IS TRUE`).
			Scan(&may)
		if !may {
			return err
		}
		_, err = tx.Exec(ctx, `LOCK TABLE weir.planned_meters IN EXCLUSIVE MODE; DELETE FROM weir.planned_meters`)
		if err == nil {
			_, err = tx.Exec(ctx, plannedSQL, string(Describe(meters, nil)))
		}
		return err
	}))
}
