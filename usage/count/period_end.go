package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/machine"
)

const periodEndSQL = `
SELECT min(coalesce((SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = u.tenant AND e.at > u.at),
                    (date_trunc('month', u.at AT TIME ZONE 'UTC') + interval '1 month') AT TIME ZONE 'UTC'))
  FROM unnest($1::text[], $2::timestamptz[]) AS u (tenant, at)`

// FirstPeriodEnd returns the earliest end of the billing periods in which tenants had usage at these times: a tenant's
// next edge, or without one the end of the month. It needs at least one tenant.
func FirstPeriodEnd(ctx context.Context, db machine.DB, tenants []string, times []time.Time) (end time.Time, err error) {
	rows, err := db.Query(ctx, periodEndSQL, tenants, times)
	err = machine.One("read the ends of periods", rows, err, &end)
	return end, err
}
