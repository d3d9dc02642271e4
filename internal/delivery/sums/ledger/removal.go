package ledger

import (
	"cmp"
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/purge"
)

// removedSQL returns a time from which on no confirmed usage was removed, or no row if the lane has lost no item. Each
// of four times is one:
//   - The latest removal. A pack leaves no time of its removal, so its last confirmation stands for that.
//   - The oldest confirmation that is left, since items are removed by that time. The day allows for a pass of
//     retention that is under way. Looking only at the first items can make this time later, which is safe. A pack
//     goes by its last confirmation, once it has all.
//   - The latest confirmation that was removed. It is a month earlier where invoices confirm all items on one day.
//   - The latest hour with confirmed usage, which weir.buckets keeps for $2 seconds.
const removedSQL = `
SELECT least(at,
             (SELECT min(confirmed_at) + interval '1 day'
                FROM ((SELECT confirmed_at FROM weir.deliveries
                        WHERE exporter = $1 AND confirmed_at IS NOT NULL ORDER BY id LIMIT 1000)
                       UNION ALL
                      (SELECT confirmed_until FROM weir.packs WHERE exporter = $1 AND unconfirmed = 0 ORDER BY id LIMIT 1000)) oldest),
             last_confirmed + interval '1 day',
             (SELECT greatest(max(hour), now() - $2 * interval '1 second') FROM weir.buckets WHERE exporter = $1))
  FROM (SELECT max((confirmed ->> $1::text)::timestamptz) FROM weir.removals) r (last_confirmed),
       coalesce(greatest((SELECT max(removed_at) FROM weir.removed_items WHERE exporter = $1), last_confirmed),
                (SELECT now() FROM weir.removals WHERE removed ? $1::text AND merged_in IS NULL LIMIT 1)) AS at
 WHERE at IS NOT NULL`

// itemsRemovedUntil returns the time up to which the lane may have had usage in items that were removed, or zero.
func (p Part) itemsRemovedUntil(ctx context.Context, keep time.Duration) (time.Time, error) {
	until, err := purge.RemovedUntil(ctx, p.DB, p.Lane)
	if err != nil {
		return until, err
	}
	times, err := fetch.Values[time.Time](ctx, p.DB, "read what was removed", removedSQL, p.Lane, keep.Seconds())
	for _, at := range times {
		until = Later(until, at.Add(ahead))
	}
	return until, err
}

// Removal says of which hours the totals of Part.Confirmed and the accepted items may lack something.
type Removal struct {
	Items time.Time // up to then, a database may have removed accepted items
	Sums  time.Time // before then, it may have removed what was confirmed, unless the hour differs
}

// Covers reports whether the total of an hour may lack something.
func (r Removal) Covers(hour time.Time, differs bool) bool {
	return !hour.After(r.Items) || !differs && hour.Before(r.Sums)
}

// Removal returns the latest bounds of all databases, which keep confirmed hours for so long. Call it after reading the
// totals, so that it covers a removal at the same time.
func (l Ledger) Removal(ctx context.Context, keep time.Duration) (r Removal, err error) {
	for _, p := range l {
		now, unread := fetch.Value[time.Time](ctx, p.DB, "read the database's time", `SELECT clock_timestamp()`)
		items, err := purge.RemovedUntil(ctx, p.DB, p.Lane)
		if err := cmp.Or(unread, err); err != nil {
			return r, fanout.Wrap(p.Label, err)
		}
		r = Removal{Items: Later(r.Items, items), Sums: Later(r.Sums, now.Add(-keep))}
	}
	return r, nil
}
