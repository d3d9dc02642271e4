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

// Backdate makes new items as old as the rows that tx made them from, such as a held window of usage or a replaced
// item. Another copy of the database may have made and sent the same items at any time since those rows existed. since
// has that time for each id. See Age for what an item's age decides.
func Backdate(ctx context.Context, tx DB, ids []int64, since []time.Time) error {
	if len(ids) == 0 {
		return nil
	}
	_, err := tx.Exec(ctx, backdateSQL, ids, since)
	return fetch.Wrap("record the age of new items", err)
}
