package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// otherRouteSQL reads no item unless the lane's route has changed. Only a lane that streams reports batches. In the schema
// of 0.11.0, weir.deliveries has no column streamed, so that name means the last line's.
const otherRouteSQL = `
SELECT CASE WHEN (SELECT (report -> 'lanes' -> $1::text ->> 'batch')::int > 1
                    FROM weir.reports
                   WHERE report -> 'lanes' -> $1::text IS NOT NULL
                   ORDER BY at DESC
                   LIMIT 1) <> $2
            THEN (SELECT count(*)
                    FROM (SELECT streamed, first_attempt_at FROM weir.deliveries WHERE open AND exporter = $1
                           UNION ALL
                          SELECT streamed, first_attempt_at FROM weir.deliveries
                           WHERE attention AND exporter = $1 AND state = 'uncertain') d
                   WHERE streamed IS NULL AND first_attempt_at > now() - $3::interval)
            ELSE 0 END
  FROM (SELECT NULL::boolean AS streamed) earlier_schema`

// TriedByOtherRoute counts the unsettled items of a lane that were first tried within some time, and have no stored
// route, if the last relay's usual route wasn't this one. Release 0.11.0 stored none, and sent all items by one route.
func TriedByOtherRoute(ctx context.Context, db machine.DB, lane string, usual machine.Route, within time.Duration) (int64, error) {
	return fetch.Value[int64](ctx, db, "look for items that were tried on another of Stripe's endpoints",
		otherRouteSQL, lane, usual == machine.Streamed, within)
}
