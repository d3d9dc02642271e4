package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// idsInTimeSQL reads only the primary key, which has the times too. Ids don't strictly follow the times, since rows may
// be restored, so a bisection could miss items. It looks only into the packs that lie partly in the range.
const idsInTimeSQL = `
SELECT coalesce(min(first), 1) - 1, coalesce(max(last), 0) + 1
  FROM (SELECT min(id), max(id) FROM weir.outbox WHERE inserted_at >= $1 AND ($3 OR inserted_at < $2)
         UNION ALL
        SELECT ids.*
          FROM weir.packs k, LATERAL (SELECT inserted_from >= $1 AND ($3 OR inserted_until < $2)) p (within), LATERAL (
               SELECT k.id, k.last_id WHERE within
                UNION ALL
               SELECT k.id + min(step), k.id + max(step)
                 FROM unnest(k.id_steps, k.inserted) i (step, at)
                WHERE NOT within AND at >= $1 AND ($3 OR at < $2)) ids
         WHERE inserted_until >= $1 AND ($3 OR inserted_from < $2)) ranges (first, last)`

// BoundByTime limits a filter to the ids of its range of time, so that a search reads no row outside it.
func BoundByTime(ctx context.Context, db machine.DB, f inspect.Filter) (inspect.Filter, error) {
	if f.Since.IsZero() && f.Until.IsZero() || f.Attention {
		return f, nil
	}
	var after, before int64
	rows := fetch.Rows(ctx, db, "find the items of the selected time range", idsInTimeSQL, f.Since, f.Until, f.Until.IsZero())
	if err := rows.One(&after, &before); err != nil {
		return f, err
	}
	f.After = max(f.After, after)
	if f.Before == 0 || before < f.Before {
		f.Before = before
	}
	return f, nil
}

// deliveredLateSQL finds the messages that were enqueued before a time, and delivered after it. It reads
// deliveries_awaiting_idx, which has all delivered messages since nothing confirms them.
const deliveredLateSQL = `
SELECT count(*), min(o.inserted_at)
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])
 WHERE d.accepted_at >= $2 AND d.accepted_at < coalesce($3::timestamptz, 'infinity') AND d.confirmed_at IS NULL
   AND d.exporter = ANY ($1)
   AND o.inserted_at < $2`

// ReadDeliveredLate counts the messages that a filter's lanes delivered in its range of time, but that were enqueued
// before it. It also returns when the earliest was enqueued, or nil if there is none.
func ReadDeliveredLate(ctx context.Context, db machine.DB, f inspect.Filter) (late int, earliest *time.Time, err error) {
	var until *time.Time
	if !f.Until.IsZero() {
		until = &f.Until
	}
	rows := fetch.Rows(ctx, db, "find messages that were delivered late", deliveredLateSQL, f.Lanes, f.Since, until)
	err = rows.One(&late, &earliest)
	return late, earliest, err
}
