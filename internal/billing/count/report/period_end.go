package report

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

const periodEndsSQL = `
SELECT p.until
  FROM unnest($1::text[], $2::timestamptz[]) WITH ORDINALITY AS u (tenant, at, n), weir.period(u.tenant, NULL, u.at) p
 ORDER BY u.n`

// PeriodEnds returns, for each tenant, when the billing period or the price ends in which it had usage at its time. The
// edges of all meters count.
func PeriodEnds(ctx context.Context, db machine.DB, tenants []string, times []time.Time) ([]time.Time, error) {
	return fetch.Values[time.Time](ctx, db, "read the ends of periods", periodEndsSQL, tenants, times)
}
