package rounds

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// cleanupInterval is how many rounds lie between two removals of old buckets.
const cleanupInterval = 96

// removeOld removes what is too old to be compared again. An hour that differs waits for a person, and stays.
func removeOld(ctx context.Context, d *lane.Shard, round int64) error {
	if round%cleanupInterval != 0 {
		return nil
	}
	const agreed = `hour < now() - $2 * interval '1 second'
          AND NOT EXISTS (SELECT FROM weir.drifts d
                           WHERE (d.exporter, d.mode, d.meter, d.customer, d.hour) = (o.exporter, o.mode, o.meter, o.customer, o.hour)
                             AND d.resolved_at IS NULL)`
	for _, old := range []struct{ table, where string }{
		{"buckets", agreed},
		{"awaiting", beforeKeptSQL + ` AND (meter <> '' AND ` + agreed + ` OR ` + FinishedSQL + `)`},
		{"drifts", `resolved_at < now() - $2 * interval '1 second'`},
		{"suspects", `settled_at < now() - $2 * interval '1 second'`},
	} {
		for removed := int64(cleanupPage); removed == cleanupPage; {
			tag, err := d.DB.Exec(ctx, fmt.Sprintf(removeOldSQL, old.table, old.where), d.Config.Exporter, d.Config.Keep.Seconds(), cleanupPage)
			if err != nil {
				return fmt.Errorf("remove old %s: %w", old.table, err)
			}
			removed = tag.RowsAffected()
		}
	}
	_, err := d.DB.Exec(ctx, `DELETE FROM weir.awaiting o WHERE id = ANY (ARRAY(SELECT id FROM `+UnreadableSQL+`)) AND `+FinishedSQL,
		d.Config.Exporter, d.Config.Records.Mode())
	return fetch.Wrap("remove finished entries", err)
}

// beforeKeptSQL is the condition that an entry is at the head of weir.awaiting, where those are that no round compares any
// more: they are too old, or retention has removed their items.
const beforeKeptSQL = `id < coalesce((
       SELECT id
         FROM (SELECT id, oldest FROM weir.awaiting ORDER BY id OFFSET 0) a
        WHERE oldest > greatest(now() - $2 * interval '1 second', (SELECT max((unconfirmed ->> $1::text)::timestamptz) FROM weir.removals))
        LIMIT 1), 9223372036854775807)`

// cleanupPage is how many old rows one transaction removes.
const cleanupPage = 5000

const removeOldSQL = `
DELETE FROM weir.%[1]s
 WHERE ctid = ANY (ARRAY(SELECT ctid FROM weir.%[1]s o WHERE exporter = $1 AND %[2]s LIMIT $3 FOR UPDATE SKIP LOCKED))`
