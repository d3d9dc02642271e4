package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

const timeoutsSQL = `
SELECT count(*), percentile_disc(0.5) WITHIN GROUP (ORDER BY accepted_in)
  FROM (SELECT max(seconds) FILTER (WHERE outcome = 'accepted') AS accepted_in
          FROM (SELECT item_id, outcome, code, seconds
                  FROM weir.attempts
                 WHERE exporter = $1 AND at > now() - interval '1 hour'
                 ORDER BY at DESC
                 LIMIT 1000) latest
         GROUP BY item_id
        HAVING bool_or(code = 'timeout')) timed_out`

// ReadTimeouts looks at a lane's latest attempts. It returns how many items have timed out, and the median time of the
// calls in which such items were accepted after all, which is nil if none was.
func ReadTimeouts(ctx context.Context, db machine.DB, lane string) (items int, seconds *float64, err error) {
	err = fetch.Rows(ctx, db, "count the lane's timeouts", timeoutsSQL, lane).One(&items, &seconds)
	return items, seconds, err
}
