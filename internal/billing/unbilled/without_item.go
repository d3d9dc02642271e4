package unbilled

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// withoutItemSQL adds up the usage that no item has yet: all of it for the tenants $1 in the lanes $2, and for the
// tenants $3 what gathers behind an item that waits for a person. What a peak or a level adds to a bill isn't known
// before its item is made.
const withoutItemSQL = `
WITH meters AS (
    SELECT DISTINCT ON (meter) meter, aggregate, exporter FROM weir.meters ORDER BY meter, valid_from DESC
), counted AS (
    SELECT snapshot FROM weir.cursors WHERE source = 'usage'
), parts (tenant_key, meter, amount, behind) AS (
    SELECT tenant_key, meter,
           CASE WHEN aggregate IN ('sum', 'count', 'time_weighted') THEN total - emitted - coalesce(written_off, 0) END,
           early_at IS NOT NULL AND tenant_key = ANY ($3) AND EXISTS (SELECT FROM weir.attention WHERE id = latest_item)
      FROM weir.windows
     WHERE next_at IS NOT NULL AND tenant_key = ANY ($1::text[] || $3::text[])
       AND free IS NULL AND shadowed IS NULL AND total <> emitted + coalesce(written_off, 0)
     UNION ALL
    SELECT tenant_key, meter, NULL, false FROM weir.accruals WHERE next_at IS NOT NULL AND tenant_key = ANY ($1)
     UNION ALL
    SELECT tenant_key, meter,
           CASE aggregate WHEN 'sum' THEN coalesce(value, 0) WHEN 'count' THEN CASE WHEN value < 0 THEN -1 ELSE 1 END END, false
      FROM weir.usage JOIN meters USING (meter)
     WHERE cardinality($1) > 0 AND tenant_key = ANY ($1)
       AND xact >= (SELECT pg_snapshot_xmin(snapshot) FROM counted) AND NOT pg_visible_in_snapshot(xact, (TABLE counted))
)
SELECT meter, tenant_key, coalesce(trim_scale(sum(amount))::text, '')
  FROM parts JOIN meters USING (meter)
 WHERE behind
    OR EXISTS (SELECT FROM unnest($1, $2::text[]) h (tenant, lane) WHERE h.tenant = tenant_key AND h.lane IN ('', exporter))
 GROUP BY meter, tenant_key, amount IS NULL
HAVING sum(amount) IS DISTINCT FROM 0`

// Gathering selects usage that has no item yet.
type Gathering struct {
	Tenants, Lanes []string // pairs, for all of a tenant's usage in a lane. The lane "" stands for all
	Behind         []string // further tenants, for what gathers behind their items that wait for a person
}

// Read returns that usage.
func (g Gathering) Read(ctx context.Context, db fetch.DB) (Usage, error) {
	rows := fetch.Rows(ctx, db, "add up the usage that has no item", withoutItemSQL, g.Tenants, g.Lanes, g.Behind)
	parts, err := fetch.Collect(rows, func(row pgx.CollectableRow) (Part, error) {
		var amount string
		p := Part{Reason: "no_item", Why: "It isn't in an item to send yet"}
		err := row.Scan(&p.Meter, &p.Tenant, &amount)
		p.Quantity = QuantityOf(amount)
		return p, err
	})
	return Add(parts), err
}
