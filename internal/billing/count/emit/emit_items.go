package emit

import (
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// This file enqueues the items of windows.

// windowItem is an item that a window makes.
type windowItem struct {
	window *dueWindow
	value  decimal.Decimal
	stamp  time.Time
	number int32 // among those that are enqueued together, from 1
}

// usage returns the part of the item's payload that doesn't come from its address.
func (i *windowItem) usage() string {
	fields := `"value": "` + i.value.String() + `", "timestamp": "` + i.stamp.UTC().Format(time.RFC3339) + `"`
	if w := i.window; w.dimensions != "{}" && !w.isLevel() { // a level is the sum of all series
		fields += `, "dimensions": ` + w.dimensions
	}
	return "{" + fields + "}"
}

// stripeForgets is beyond the day for which Stripe knows an identifier.
const stripeForgets = 25 * time.Hour

// isBackfill reports whether the item bills rows that a table had before weir followed it. Of the hour in which that
// began, only the first item does.
func (i *windowItem) isBackfill(c conditions) bool {
	w := i.window
	end := c.backfilledTo[w.meter]
	if w.isLevel() || !i.value.IsPositive() || !w.firstAt.Before(end) {
		return false
	}
	return w.revision == 0 || w.lastAt.Before(end)
}

// possibleSince returns since when another copy of the database may have made the same item.
//
// An earlier installation or another job may have reported a backfill under other identifiers. So it is old at once,
// and the provider's sums must clear it.
func (i *windowItem) possibleSince(c conditions) time.Time {
	w := i.window
	if i.isBackfill(c) {
		return ledger.Earlier(w.firstAt, c.now.Add(-stripeForgets))
	}
	if w.wasHeld { // the other copy may not have held it
		return ledger.Earlier(w.lastAt, w.nextAt)
	}
	if !w.dueSince.IsZero() { // nor may its usage have gathered there
		return ledger.Earlier(w.dueSince, w.nextAt)
	}
	return w.nextAt
}

// itemRowsSQL is the items whose columns itemColumns returns.
const itemRowsSQL = `
unnest($1::text[], $2::text[], $3::text[], $4::text[], $5::text[]::jsonb[], $6::text[]::jsonb[], $7::timestamptz[],
       $8::timestamptz[])
    AS item (tenant_key, meter, subject_ref, mapping_version, address, usage, first_at, due_since)`

func itemColumns(items []*windowItem) []any {
	return []any{
		column(items, func(i *windowItem) string { return i.window.tenant }),
		column(items, func(i *windowItem) string { return i.window.meter }),
		column(items, func(i *windowItem) string { return i.window.subjectRef }),
		column(items, func(i *windowItem) string { return i.window.mappingVersion }),
		column(items, func(i *windowItem) string { return i.window.address }),
		column(items, (*windowItem).usage),
		column(items, func(i *windowItem) time.Time { return i.window.firstAt }),
		column(items, func(i *windowItem) pgtype.Timestamptz { return timeOrNull(i.window.dueSince) }),
	}
}

// enqueueSQL returns the ids of the items: unnest keeps the order of its arrays, and an INSERT that of its rows. It also
// leaves them in a setting, so that saveSQL can follow in the same round trip.
const enqueueSQL = `
WITH enqueued AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version, payload, due_at)
    SELECT tenant_key, 'window', subject_ref, address ->> 'lane', address ->> 'account', address ->> 'mode', mapping_version,
           usage || (address - '{lane,account,mode}'::text[]), due_since
      FROM ` + itemRowsSQL + `
 RETURNING id
)
SELECT ids, set_config('weir.item_ids', ids::text, true) IS NULL
  FROM (SELECT coalesce(array_agg(id), '{}') AS ids FROM enqueued) e`

// enqueueCopiesSQL enqueues the items again for a second lane that doesn't invoice, if a cutover asks for that. Copies are
// no windows' items, so no audit counts them.
const enqueueCopiesSQL = `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version, payload)
SELECT item.tenant_key, 'window_copy', item.subject_ref, c.copy ->> 'lane', c.copy ->> 'account', item.address ->> 'mode',
       c.copy ->> 'mapping_version',
       item.usage
       || jsonb_build_object('customer', coalesce((SELECT k.customer FROM weir.customers k
                                                    WHERE k.tenant_key = item.tenant_key AND k.exporter = c.copy ->> 'lane'), item.tenant_key))
       || CASE WHEN c.copy -> 'payload' ? 'feature' THEN '{}' ELSE jsonb_build_object('meter', item.meter) END
       || (c.copy -> 'payload')
  FROM (SELECT * FROM ` + itemRowsSQL + `
         WHERE meter = ANY (ARRAY(SELECT meter FROM weir.cutovers WHERE copy IS NOT NULL))
        OFFSET 0) item,
       weir.cutover(item.tenant_key, item.meter, item.first_at) c
 WHERE c.copy ->> 'lane' <> item.address ->> 'lane'
   AND (SELECT true
          FROM weir.identity(item.tenant_key, 'window_copy', item.subject_ref, c.copy ->> 'lane', c.copy ->> 'account',
                             item.address ->> 'mode', c.copy ->> 'mapping_version') wanted,
               LATERAL (SELECT id FROM weir.by_identity(wanted)
                         UNION ALL
                        SELECT id FROM weir.packed_by_identity(ARRAY[wanted]) WHERE item.first_at < now() - interval '1 day') o
         LIMIT 1) IS NULL`

// enqueue inserts the items in the order of their timestamps, and numbers them.
func enqueue(ctx context.Context, tx *store.Pipeline, items []*windowItem, c conditions) error {
	slices.SortStableFunc(items, func(a, b *windowItem) int { return a.stamp.Compare(b.stamp) })
	for i, item := range items {
		item.number = int32(i + 1)
	}
	columns := itemColumns(items)
	var ids []int64
	tx.Queue("enqueue", enqueueSQL, columns...).Read(func(answer fetch.Result) error {
		if err := answer.One(&ids, nil); err != nil {
			return err
		}
		if len(ids) < len(items) {
			return store.ErrSkipped
		}
		return nil
	})
	if c.copies {
		tx.Queue("enqueue copies of the items for the second lane", enqueueCopiesSQL, columns...)
	}
	if !slices.ContainsFunc(items, func(i *windowItem) bool { return i.isOverdue(c) }) {
		return nil
	}
	if err := tx.Await(ctx); err != nil {
		return err
	}
	return backdate(ctx, tx, items, ids, c)
}

// longOverdue is from when on it matters that an item could have been made earlier.
const longOverdue = 15 * time.Minute

func (i *windowItem) isOverdue(c conditions) bool { return c.now.Sub(i.possibleSince(c)) > longOverdue }

// backdate records which of the items another copy of the database may have made, and sent, a while ago.
func backdate(ctx context.Context, tx *store.Pipeline, items []*windowItem, ids []int64, c conditions) error {
	var overdue []int64
	var since []time.Time
	for i, item := range items {
		if item.isOverdue(c) {
			overdue = append(overdue, ids[i])
			since = append(since, item.possibleSince(c))
		}
	}
	return machine.Backdate(ctx, tx, overdue, since)
}
