package count

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

const periodEndsSQL = `
SELECT coalesce((SELECT min(e.at) FROM weir.edges e WHERE e.tenant_key = u.tenant AND e.at > u.at),
                (date_trunc('month', u.at AT TIME ZONE 'UTC') + interval '1 month') AT TIME ZONE 'UTC')
  FROM unnest($1::text[], $2::timestamptz[]) WITH ORDINALITY AS u (tenant, at, n)
 ORDER BY u.n`

// PeriodEnds returns the ends of the billing periods in which tenants had usage at these times.
func PeriodEnds(ctx context.Context, db machine.DB, tenants []string, times []time.Time) ([]time.Time, error) {
	rows, err := db.Query(ctx, periodEndsSQL, tenants, times)
	return machine.Collect("read the ends of periods", rows, err, pgx.RowTo[time.Time])
}
