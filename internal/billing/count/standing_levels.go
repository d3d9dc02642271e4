package count

import (
	"context"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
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
       WHEN 'max' THEN repeat AND EXISTS (SELECT FROM weir.windows WHERE meter = $1 AND aggregate = 'max' AND total <> 0)
       WHEN 'last' THEN EXISTS (SELECT FROM weir.windows WHERE meter = $1 AND aggregate = 'last' AND total <> 0) END`

// ReadStanding returns the Aggregate and the Dimensions with which a meter counts now, and whether it has levels that
// another Counting would end.
func ReadStanding(ctx context.Context, db store.Queryer, meter string) (m Meter, hasLevels bool, err error) {
	err = fetch.Rows(ctx, db, "look for levels of "+meter, standingSQL, meter).Each([]any{&m.Aggregate, &m.Dimensions}, func() error {
		hasLevels = true
		return nil
	})
	return m, hasLevels, err
}

// movesLevelsSQL leaves out a meter that has had a cutover: that says where its usage goes, not the settings.
const movesLevelsSQL = `
SELECT EXISTS (
       SELECT FROM (` + store.LatestSQL + `) m
        WHERE meter = $1 AND aggregate = 'last' AND ended_at IS NULL
          AND CASE WHEN (exporter, account) = ($2, $3) OR EXISTS (SELECT FROM weir.cutovers WHERE meter = $1) THEN false
                   WHEN weir.same_account(jsonb_build_object('lane', exporter, 'account', account, 'mode', mode),
                                          jsonb_build_object('lane', $2::text, 'account', $3::text, 'mode', mode)) THEN false
                   ELSE EXISTS (SELECT FROM weir.windows
                                 WHERE meter = $1 AND aggregate = 'last' AND emitted <> 0 AND destination ? 'lane') END)`

// MovesLevels reports whether a lane and its account lead to another provider or account than the one that has got a
// meter's last values. It knows where a lane leads once a relay has started with it.
func MovesLevels(ctx context.Context, db store.Queryer, meter, lane, account string) (bool, error) {
	return fetch.Value[bool](ctx, db, "look for levels of "+meter, movesLevelsSQL, meter, lane, account)
}
