package count

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
)

// This file brings a tenant's event ids from its earlier databases. Ids are found by their rows, which stay there.

// findEarlier returns those of the databases that have taken part in a move of the tenant.
func findEarlier(ctx context.Context, databases []Listed, tenant string) (earlier []Listed, err error) {
	was, errs, places := make([]bool, len(databases)), make([]error, len(databases)), make(chan struct{}, 32)
	var group crash.Group
	for i, d := range databases {
		places <- struct{}{}
		group.Go(func() {
			defer func() { <-places }()
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			stays, err := readStays(ctx, d.DB, staysSQL, []string{tenant})
			was[i], errs[i] = stays[tenant].Moves > 0, machine.Wrap("database "+d.Label, err)
		})
	}
	group.Wait()
	for i, d := range databases {
		if was[i] {
			earlier = append(earlier, d)
		}
	}
	return earlier, machine.Wrap("the tenant has moved before, so any database may have its event ids; repeat the command when all can be read", errors.Join(errs...))
}

// gatherIDs copies the tenant's event ids from the earlier databases to db.
func gatherIDs(ctx context.Context, earlier []Listed, db DB, tenant string) error {
	for _, d := range earlier {
		err := pgx.BeginTxFunc(ctx, d.DB, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(from pgx.Tx) error {
			if _, err := from.Exec(ctx, scanSQL); err != nil {
				return err
			}
			return pgx.BeginTxFunc(ctx, db, pgx.TxOptions{}, func(to pgx.Tx) error {
				return pipe(ctx, from, to, eventsInSQL, eventsOutSQL, tenant)
			})
		})
		if err != nil {
			return fmt.Errorf("copy the tenant's event ids from %s: %w", d.Label, err)
		}
	}
	return nil
}
