package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/machine"
)

// firstAttemptSQL reads the oldest $3 open items.
const firstAttemptSQL = `
SELECT min(first_attempt_at) AS first_attempt
  FROM (SELECT first_attempt_at FROM weir.deliveries
         WHERE open AND (exporter, id) >= ($1, $2) AND exporter <= $1 ORDER BY exporter, id LIMIT $3::integer) d`

// ReadFirstAttempt returns when the first horizon of a lane's open items began, or nil if none has. from is the lane's
// OpenFrom, or 0.
func ReadFirstAttempt(ctx context.Context, db machine.DB, lane string, from int64) (*time.Time, error) {
	type row struct {
		FirstAttempt *time.Time `json:"first_attempt"`
	}
	found, err := asjson.Row[row](ctx, db, "read the first attempt of the open items", firstAttemptSQL, lane, from, Most)
	return found.FirstAttempt, err
}
