package periods

import (
	"context"
	_ "embed"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/catalog"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file tells weir.payer() when each payer has a subscription.

//go:embed subscribed.sql
var subscribedSQL string

// completeSQL reads all tenants, so for many it works only once an hour, and after a write.
var completeSQL = `
WITH size AS (
    SELECT pg_relation_size('weir.customers') > 512 * 1024 AS large
), due AS (
    INSERT INTO weir.audits AS a (kind, next_at, result)
    SELECT 'payers/' || $1, now() + interval '1 hour',
           json_build_object('writes', ` + catalog.Writes("'{weir.customers}'::regclass[]") + `)
      FROM size
     WHERE large
        ON CONFLICT (kind) DO UPDATE
       SET next_at = excluded.next_at, result = excluded.result
     WHERE a.next_at NOT BETWEEN now() AND excluded.next_at
       AND (a.result ->> 'writes' = excluded.result ->> 'writes') IS NOT TRUE
 RETURNING 1
)
SELECT weir.complete_payers($1) FROM size WHERE NOT large OR EXISTS (TABLE due)`

// readAt returns when all subscriptions were last read, or nil if each customer's are read by themselves.
func (r *round) readAt() *time.Time {
	if r.Schedules != nil {
		return nil
	}
	return new(r.state.ReadAt())
}

// noteSubscribed brings some tenants' rows of weir.payers in line with weir.periods, and returns those that it changes.
func (d *derivation) noteSubscribed(ctx context.Context, tx pgx.Tx, meters string, tenants []string) ([]string, error) {
	return fetch.Values[string](ctx, tx, "note subscriptions", subscribedSQL, d.lane, meters, d.read, d.began, tenants)
}

// assumeSubscribed takes each of a lane's customers to have a subscription from now on.
func assumeSubscribed(ctx context.Context, db DB, lane string) error {
	d := derivation{lane: lane, kind: "assumed/" + lane, level: pgx.ReadCommitted}
	d.read = &d.began
	d.prepare = func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, completeSQL, lane); err != nil {
			return err
		}
		return tx.QueryRow(ctx, `SELECT clock_timestamp()`).Scan(&d.began)
	}
	d.derive = func(tx pgx.Tx, tenants []string) ([]string, error) { return d.noteSubscribed(ctx, tx, "[]", tenants) }
	return fetch.Wrap("record which customers have a subscription", d.run(ctx, db))
}

const unlearntSQL = `
SELECT EXISTS (SELECT FROM weir.payers WHERE exporter = $1)
   AND NOT EXISTS (SELECT FROM weir.audits WHERE kind = $2 AND next_at > now() - interval '26 hours')`

// DoWithout stands in for the Learner of a lane that has none in any relay: usage that waits for the subscriptions to
// be read is sent if its tenant has a customer.
func DoWithout(ctx context.Context, db DB, lane string) error {
	needed, err := fetch.Value[bool](ctx, db, "read who pays", unlearntSQL, lane, kind+lane)
	if !needed {
		return err
	}
	return assumeSubscribed(ctx, db, lane)
}
