package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/machine"
)

// UsageLag says that raw usage for a lane is overdue, and isn't in an item yet. Only meters whose setting every is under
// a minute have such lag. Their planned wait of every doesn't count, nor does a wait behind an item that needs a person
// or waits on purpose.
type UsageLag struct {
	Lane    string    `json:"lane"`
	Since   time.Time `json:"since"`
	Seconds float64   `json:"seconds"` // by the database's clock
	// Locked reports that a lock has held up some of the usage.
	Locked bool `json:"locked,omitempty"`
}

// uncountedMost limits how many uncounted rows are read. If there are more, one of the others may be of any meter.
const uncountedMost = 1000

// usageLagSQL takes how long ago all usage was last known to be counted, or NULL, and uncountedMost. A row has the time
// at which its transaction began, so the former keeps a long transaction from counting as lag.
const usageLagSQL = `
WITH early_meters AS MATERIALIZED (
    SELECT meter, exporter, early_every
      FROM (SELECT DISTINCT ON (meter) * FROM weir.meters WHERE valid_from <= now() ORDER BY meter, valid_from DESC) in_force
     WHERE early_every IS NOT NULL
), uncounted AS (
    SELECT first_rows.*, row_number() OVER () AS n
      FROM weir.cursors c,
           LATERAL (SELECT meter, inserted_at FROM weir.usage WHERE xact >= pg_snapshot_xmax(c.snapshot) ORDER BY xact LIMIT $2) first_rows
     WHERE c.source = 'usage' AND EXISTS (SELECT FROM early_meters)
), unsent AS (
    SELECT meter, destination, due_since, latest_item, false AS locked
      FROM weir.windows
     WHERE early_at <= now() AND next_at IS NOT NULL AND held IS NULL
     UNION ALL
    SELECT meter, destination, due_since, latest_item, true
      FROM weir.windows
     WHERE held IS NOT NULL AND starts_with(held, 'item_locked')
), waiting AS (
    SELECT m.exporter AS lane, greatest(u.inserted_at, now() - $1::interval) + m.early_every AS since, false AS locked
      FROM (SELECT meter, min(inserted_at) AS inserted_at, max(n) AS n FROM uncounted GROUP BY meter) u
      JOIN early_meters m ON m.meter = u.meter OR u.n = $2
     UNION ALL
    SELECT coalesce(w.destination ->> 'lane', (SELECT exporter FROM early_meters m WHERE m.meter = w.meter)), w.due_since, w.locked
      FROM unsent w
     WHERE w.due_since < now()
       AND (SELECT attention OR ` + onpurpose.OnPurposeSQL + ` FROM weir.deliveries d WHERE d.id = w.latest_item) IS NOT TRUE
     UNION ALL
    SELECT m.exporter, strays.since, true
      FROM early_meters m, weir.cursors c,
           LATERAL (SELECT min(lags_since) AS since FROM weir.strays s WHERE s.source = c.source AND s.meter = m.meter) strays
)
SELECT lane, min(since) AS since, extract(epoch FROM now() - min(since)) AS seconds, bool_or(locked) AS locked
  FROM waiting
 WHERE since < now() AND lane IS NOT NULL
 GROUP BY lane`

// ReadUsageLags returns the lanes for which raw usage is overdue: it gathers in a window, waits for a lock, or no relay
// has counted it. countedAt is when the caller last knew all usage to be counted, or zero.
func ReadUsageLags(ctx context.Context, db machine.DB, countedAt time.Time) ([]UsageLag, error) {
	var countedAgo *time.Duration
	if !countedAt.IsZero() {
		countedAgo = new(time.Since(countedAt))
	}
	return asjson.List[UsageLag](ctx, db, "read the lag of raw usage", usageLagSQL, countedAgo, uncountedMost)
}
