// Package onpurpose says which open items wait on purpose. Their wait is no lag: its cause has a problem of its own, or
// ends by itself. So gauges and status judge a lane by its other items.
package onpurpose

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// The reasons for which an exporter makes an item wait: see machine.Wait. Each is also the code of that outcome.
const (
	OriginalOpen      = "original_open"      // a correction waits for its original's outcome,
	OriginalUncertain = "original_uncertain" // or for the person who resolves that
	EarlierLevel      = "earlier_level"      // a level waits for the one before it
	DatedAhead        = "timestamp_ahead"    // usage waits for its time
	TwoSubscriptions  = "two_subscriptions"  // usage waits until only one subscription would bill it
)

// OnPurposeSQL reports whether the item d of weir.deliveries waits on purpose. A doubled one does. A correction does until
// its original has an outcome: if that is late, the original is the lag. So does a level for the one before it. If no
// relay looks at one of those on time, it is late like any other.
const OnPurposeSQL = `
(` + DoubledSQL + `
 OR d.open AND d.wait_reason IN ('` + OriginalOpen + `', '` + OriginalUncertain + `', '` + EarlierLevel + `')
    AND d.next_attempt_at > now() - interval '5 minutes') IS TRUE`

// lagSQL reads the items that wait on purpose, and one more.
const lagSQL = `
SELECT coalesce(max(extract(epoch FROM clock_timestamp() - o.since)), 0)::float8
  FROM (SELECT d.id FROM weir.deliveries d
         WHERE d.open AND (d.exporter, d.id) >= ($1::text, $2::bigint) AND d.exporter <= $1::text
           AND NOT ` + OnPurposeSQL + `
         ORDER BY d.exporter, d.id
         LIMIT 1) d,
       LATERAL (SELECT CASE WHEN isfinite(o.due_at) THEN o.due_at ELSE o.inserted_at END AS since
                  FROM weir.outbox o WHERE o.id = d.id LIMIT 1) o`

// Lag returns the age of a lane's first open item that doesn't wait on purpose, from an id on, or 0 if there is none.
func Lag(ctx context.Context, db fetch.DB, lane string, from int64) (time.Duration, error) {
	seconds, err := fetch.Value[float64](ctx, db, "read the lag behind held items", lagSQL, lane, from)
	return max(0, time.Duration(seconds*float64(time.Second))), err
}
