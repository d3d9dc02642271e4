package databases

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file brings a tenant's event ids from its earlier databases. Ids are found by their rows, which stay there.

// gatherIDs copies the tenant's event ids from the earlier databases to db.
func gatherIDs(ctx context.Context, earlier []Listed, db store.DB, tenant string) error {
	for _, d := range earlier {
		err := store.Reading(ctx, d.DB, func(from pgx.Tx) error {
			if _, err := from.Exec(ctx, scanSQL); err != nil {
				return err
			}
			return store.Writing(ctx, db, func(to pgx.Tx) error {
				return pipe(ctx, from, to, eventsInSQL, eventsOutSQL, tenant)
			})
		})
		if err != nil {
			return fmt.Errorf("copy the tenant's event ids from %s: %w", d.Label, err)
		}
	}
	return nil
}
