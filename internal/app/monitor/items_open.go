package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// OpenItems counts the items of a lane that aren't delivered yet.
type OpenItems struct {
	Waiting  int `json:"waiting"`
	Failed   int `json:"failed"` // of those that wait
	InFlight int `json:"in_flight"`
	// FirstAttempt is when the earliest of their horizons began; nil if none has.
	FirstAttempt *time.Time `json:"first_attempt_at,omitempty"`
}

const openItemsSQL = `
SELECT count(*) FILTER (WHERE NOT in_flight), count(last_error) FILTER (WHERE NOT in_flight),
       count(*) FILTER (WHERE in_flight), min(first_attempt_at)
  FROM (SELECT (lease_expires_at > now()) IS TRUE AS in_flight, last_error, first_attempt_at
          FROM weir.deliveries
         WHERE open AND (exporter, id) >= ($1, $3) AND exporter <= $1
         ORDER BY exporter, id
         LIMIT nullif($2::bigint, 0)) d`

// ReadOpenItems counts among the oldest open items of a lane: most of them, or all if that is 0. from is the lane's
// OpenFrom, or 0.
func ReadOpenItems(ctx context.Context, db machine.DB, lane string, from int64, most int) (o OpenItems, err error) {
	rows := fetch.Rows(ctx, db, "count the lane's items", openItemsSQL, lane, most, from)
	err = rows.One(&o.Waiting, &o.Failed, &o.InFlight, &o.FirstAttempt)
	return o, err
}
