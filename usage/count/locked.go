package count

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// This file keeps a window that is locked, or whose item, strays or keys are, from stopping the others.

// lockedWindowsSQL divides the usage that a cut has found into that of free windows, and that of windows of the source
// %s which somebody else has locked.
//
// An INSERT waits for whoever has the row that it conflicts with. So unseen leaves out the keys that are there, and usage
// that belongs to a locked stray gets a row beside it: with blanks after its dimensions, which as JSON are the same.
const lockedWindowsSQL = `mine AS MATERIALIZED (
    SELECT tenant_key, meter, from_at, dimensions
      FROM weir.windows
     WHERE source = '%[1]s'
       AND (tenant_key, meter, from_at, dimensions) IN (SELECT tenant_key, meter, from_at, dimensions FROM located)
       FOR UPDATE SKIP LOCKED
), locked AS MATERIALIZED (
    SELECT l.*
      FROM located l
      JOIN weir.windows w USING (tenant_key, meter, from_at, dimensions)
     WHERE w.source = '%[1]s'
       AND (tenant_key, meter, from_at, dimensions) NOT IN (SELECT * FROM mine)
), free AS (
    SELECT * FROM located WHERE (tenant_key, meter, from_at, dimensions) NOT IN (SELECT tenant_key, meter, from_at, dimensions FROM locked)
), unseen AS (
    SELECT *
      FROM free f
     WHERE (SELECT true FROM weir.seen k
             WHERE (k.source, k.tenant_key, k.meter, k.from_at, k.dimensions, k.key) = ('%[1]s', f.tenant_key, f.meter, f.from_at, f.dimensions, f.key)) IS NULL
), beside AS (
    SELECT repeat(' ', coalesce(max(length(dimensions) - length(rtrim(dimensions))) + 1, 0)) AS blanks
      FROM weir.strays t
     WHERE source = '%[1]s'
       AND (meter, tenant_key) IN (SELECT meter, tenant_key FROM placed)
       AND NOT EXISTS (SELECT FROM known WHERE place = t.ctid)
       AND NOT EXISTS (SELECT FROM weir.strays WHERE ctid = t.ctid FOR UPDATE SKIP LOCKED OFFSET 0)
)`

// noneLockedSQL is for cuts that wait for locks.
const noneLockedSQL = `free AS NOT MATERIALIZED (SELECT * FROM located), locked AS NOT MATERIALIZED (SELECT * FROM located WHERE false),
   unseen AS (SELECT * FROM free), beside AS (SELECT '' AS blanks)`

// locksLast is how long cuts expect locked windows after they have met one. Meanwhile they don't wait for locks, and
// only the first of them tries to place strays until the lock is gone.
const locksLast = time.Minute

// Postgres doesn't say which of many items a statement has waited for, so half as many are tried until one is left.

// lockedSQL holds the window that is due first, and that has waited for another transaction.
const lockedSQL = `
UPDATE weir.windows
   SET held = $2, next_at = now() + interval '1 minute'
 WHERE (source, tenant_key, meter, from_at, dimensions) = (
       SELECT source, tenant_key, meter, from_at, dimensions
         FROM weir.windows
        WHERE next_at <= now()
          AND ` + oursSQL + `
        ORDER BY next_at
        LIMIT 1
          FOR UPDATE SKIP LOCKED)`

// emitFree emits windows, at most Items of them. One whose item somebody else has written in a transaction that is
// still open is held for a minute, and names that transaction.
func (c *Cutter) emitFree(ctx context.Context, tx pgx.Tx, done *Cut) error {
	all := cmp.Or(c.Items, 10000)
	for n := min(cmp.Or(c.part, all), all); ; n = max(n/2, 1) {
		err := pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error { return emit(ctx, tx, c.modes(), n, done) })
		var pg *pgconn.PgError
		if !errors.As(err, &pg) || pg.Code != "55P03" { // lock_not_available
			c.part = 2 * n
			return err
		}
		if n > 1 {
			continue
		}
		c.part = 0
		done.Items, done.Held, done.More = 0, 1, true
		who, err := holder(ctx, tx, []string{"weir.outbox", "weir.deliveries"})
		if err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, lockedSQL, c.modes(), "item_locked by "+cmp.Or(who, "an unknown transaction")); err != nil {
			return fmt.Errorf("hold a window whose item is locked: %w", err)
		}
		return nil
	}
}
