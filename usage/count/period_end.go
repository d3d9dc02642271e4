package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/machine"
)

const periodEndSQL = `
SELECT min(p.until)
  FROM unnest($1::text[], $2::timestamptz[]) AS u (tenant, at), weir.period(u.tenant, NULL, u.at) p`

// FirstPeriodEnd returns the earliest time at which a billing period or a price ends in which tenants had usage at these
// times. The edges of all meters count. It needs at least one tenant.
func FirstPeriodEnd(ctx context.Context, db machine.DB, tenants []string, times []time.Time) (end time.Time, err error) {
	rows, err := db.Query(ctx, periodEndSQL, tenants, times)
	err = machine.One("read the ends of periods", rows, err, &end)
	return end, err
}
