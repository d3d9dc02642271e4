package ledger

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const mergeableSQL = `
SELECT sum(greatest(revision % 1000000 - 1, 0)) * 86400 -- a failover adds a million
       / greatest(60, date_part('epoch', now() - min(min(coalesce(first_at, from_at))) OVER ()))
  FROM weir.windows
 WHERE date_bin('1 hour', from_at, '2000-01-01 00:00:00+00')
       = ANY (ARRAY(SELECT date_bin('1 hour', now(), '2000-01-01Z') - n * interval '1 hour' FROM generate_series(0, 23) n))
   AND destination ->> 'lane' = $1 AND destination ? 'meter' AND aggregate NOT IN ('max', 'unique')
 GROUP BY destination ->> 'customer', destination ->> 'meter'
 ORDER BY 1 DESC`

// MergeableADay returns how many items merging would remove in a day for each customer and meter, the busiest first. It
// goes by the windows of the last 24 hours.
func (p Part) MergeableADay(ctx context.Context) ([]float64, error) {
	return fetch.Values[float64](ctx, p.DB, "estimate the items of each customer", mergeableSQL, p.Lane)
}
