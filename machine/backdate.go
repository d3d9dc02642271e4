package machine

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const backdateSQL = `
UPDATE weir.deliveries d
   SET from_state = 'pending',
       cleared_at = s.since
  FROM unnest($1::bigint[], $2::timestamptz[]) AS s (id, since)
 WHERE d.id = ANY (ARRAY[s.id])
   AND d.state = 'pending'
   AND d.cleared_at IS NULL`

// Backdate records since when another copy of the database may have made the same items as tx has just made of older
// rows: a window that was held, or the replacement of an item. Such an item is as old as what it is made of.
func Backdate(ctx context.Context, tx DB, ids []int64, since []time.Time) error {
	if len(ids) == 0 {
		return nil
	}
	_, err := tx.Exec(ctx, backdateSQL, ids, since)
	return fetch.Wrap("record the age of new items", err)
}
