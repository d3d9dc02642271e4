package cutover

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file reads weir.handovers, which keeps the biller of a tenant's past usage of max and unique when edges change.

// Parted is a period of a maximum or of unique keys with usage of two billers. Each bills its part as if it were all.
type Parted struct {
	TenantKey, Meter string
	At               time.Time // where the biller changes
	Of               int64     // how many such periods there are
}

// partedSQL finds the handovers that were the start of a period, and no longer are.
const partedSQL = `
WITH inside AS MATERIALIZED (
    SELECT h.tenant_key, h.meter, h.since, p.begins, p.ends
      FROM weir.handovers h, weir.period(h.tenant_key, h.meter, h.since) p
     WHERE h.begun AND p.begins < h.since AND p.ends > now() - $1::float8 * interval '1 second'
)
SELECT tenant_key, meter, since, count(*) OVER ()
  FROM inside i
 WHERE (SELECT min(coalesce(w.first_at, w.from_at)) < i.since AND max(w.last_at) >= i.since
          FROM weir.windows w
         WHERE (w.tenant_key, w.meter) = (i.tenant_key, i.meter) AND w.aggregate IN ('max', 'unique')
           AND w.last_at >= i.begins AND coalesce(w.first_at, w.from_at) < i.ends)
   AND (weir.cutover(tenant_key, meter, since)).route ->> 'lane'
       IS DISTINCT FROM (weir.cutover(tenant_key, meter, since - interval '1 microsecond')).route ->> 'lane'
 ORDER BY since DESC, tenant_key, meter
 LIMIT $2`

// ReadParted returns the latest such periods that are under way, or have ended within a time.
func ReadParted(ctx context.Context, db store.Queryer, within time.Duration, limit int) ([]Parted, error) {
	return fetch.Structs[Parted](ctx, db, "find billing periods that a cutover splits", partedSQL, within.Seconds(), limit)
}
