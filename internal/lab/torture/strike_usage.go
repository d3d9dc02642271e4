package torture

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// killInCut is a strike of make torture: it kills the relays while one of them is in the middle of a cut.
func (w *world) killInCut(ctx context.Context, step int) error {
	if err := w.use(ctx, "t0", 1, 2*time.Hour); err != nil {
		return err
	}
	err := pgx.BeginFunc(ctx, w.db(), func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, "SET LOCAL lock_timeout = '1s'; "+cutSteps[step]); err != nil {
			return missed(err)
		}
		if step > 0 {
			if err := w.use(ctx, "t0", 1, 2*time.Hour); err != nil {
				return err
			}
		}
		// Not in tx: a transaction sees the sessions as they were at its first look.
		err := w.untilTrue(ctx, `
SELECT EXISTS (SELECT FROM pg_locks l JOIN pg_stat_activity a USING (pid)
                WHERE NOT l.granted AND a.datname = current_database() AND a.usename = $1
                  AND l.relation IN ('weir.usage'::regclass, 'weir.windows'::regclass, 'weir.outbox'::regclass, 'weir.cursors'::regclass))`, relayRole)
		if err != nil {
			return err
		}
		return each(w.relays, (*relay).kill)
	})
	if err := each(w.relays, (*relay).start); err != nil {
		return err
	}
	return unlessDown(err)
}

// cutSteps are locks at which a cut waits: before its snapshot, and before it writes windows, items and the cursor.
var cutSteps = []string{
	"LOCK TABLE ONLY weir.usage IN ACCESS EXCLUSIVE MODE",
	"LOCK TABLE weir.windows IN SHARE MODE",
	"LOCK TABLE weir.outbox IN SHARE MODE",
	"LOCK TABLE weir.cursors IN SHARE MODE",
}

// flush has a tenant's usage sent while its window is still open. It must be in the outbox when the call returns.
func (w *world) flush(ctx context.Context) error {
	tenant := w.aim().Customer
	if err := w.use(ctx, tenant, 7, 0); err != nil {
		return err
	}
	err := w.persist(ctx, func() error { // for this tenant, whose window would otherwise stay open until the hour ends
		if _, err := w.app.Load().Exec(ctx, fmt.Sprintf("CALL weir.flush_usage('%s', '10 seconds')", tenant)); err != nil {
			return missed(err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	var emitted int
	if err := w.db().QueryRow(ctx, `SELECT coalesce(sum((payload ->> 'value')::numeric), 0)::int FROM weir.outbox WHERE tenant_key = $1`, tenant).Scan(&emitted); err != nil {
		return unlessDown(err)
	}
	if emitted != 7 {
		w.fail("7 was used before a flush, and %d was in the outbox after it", emitted)
	}
	return nil
}

// trim removes all partitions that may go, however young they are. It misses if somebody has one locked: weir, too, tries
// again later then.
func (w *world) trim(ctx context.Context) error {
	_, err := w.db().Exec(ctx, `SELECT weir.trim_usage('0')`)
	var pg *pgconn.PgError
	if errors.As(err, &pg) && pg.Code == "55P03" { // lock_not_available
		return missed(err)
	}
	var drift string
	if err == nil {
		err = w.db().QueryRow(ctx, `SELECT coalesce(min(name || ': ' || drift), '') FROM weir.usage_partitions`).Scan(&drift)
	}
	if drift != "" {
		w.fail("a partition differs from what was counted: %s", drift)
	}
	return unlessDown(err)
}
