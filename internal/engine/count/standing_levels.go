package count

import (
	"context"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Counting names the meter's aggregate and dimensions, as in time_weighted/region. Levels end when it changes.
func (m Meter) Counting() string {
	return strings.Join(append([]string{m.Aggregate}, slices.Sorted(slices.Values(m.Dimensions))...), "/")
}

// standingSQL goes by the settings in force: until the next full hour, a change has ended nothing.
const standingSQL = `
SELECT aggregate, dimensions
  FROM (SELECT * FROM weir.meters WHERE meter = $1 AND valid_from <= now() ORDER BY valid_from DESC LIMIT 1) m
 WHERE ended_at IS NULL
   AND CASE aggregate
       WHEN 'time_weighted' THEN EXISTS (SELECT FROM weir.accruals WHERE meter = $1 AND stale_from IS NOT NULL)
       WHEN 'last' THEN EXISTS (SELECT FROM weir.windows WHERE meter = $1 AND aggregate = 'last' AND total <> 0) END`

// ReadStanding returns the Aggregate and the Dimensions with which a meter counts now, and whether it has levels that
// another Counting would end.
func ReadStanding(ctx context.Context, db Queryer, meter string) (m Meter, hasLevels bool, err error) {
	err = fetch.Rows(ctx, db, "look for levels of "+meter, standingSQL, meter).Each([]any{&m.Aggregate, &m.Dimensions}, func() error {
		hasLevels = true
		return nil
	})
	return m, hasLevels, err
}
