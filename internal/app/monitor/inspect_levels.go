package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/core/health"
)

// sharedLevelsSQL finds customers with several tenants that have a level on the same meter. The level 0 counts until
// another tenant's has replaced it at the provider, whose timestamps have whole seconds.
const sharedLevelsSQL = `
SELECT customer, meter, min(tenant), max(tenant)
  FROM (SELECT c.customer, m.meter, tenant, l.*, max(l.sent_at) FILTER (WHERE l.owed) OVER (PARTITION BY c.customer, m.meter) AS owed_at
          FROM (SELECT DISTINCT meter, exporter FROM weir.meters WHERE aggregate = 'last') m,
               LATERAL (SELECT customer, array_agg(tenant_key) AS tenants FROM weir.customers WHERE exporter = m.exporter GROUP BY customer HAVING count(*) > 1) c,
               unnest(c.tenants) tenant,
               LATERAL (SELECT bool_or(total <> 0) AS owed, max(greatest(last_at, billed_at)) AS at, date_trunc('second', max(billed_at)) AS sent_at
                          FROM (SELECT DISTINCT ON (dimensions) total, last_at, billed_at
                                  FROM weir.windows w
                                 WHERE (w.tenant_key, w.meter) = (tenant, m.meter) AND w.aggregate = 'last' AND w.from_at > now() - interval '35 days'
                                 ORDER BY dimensions, from_at DESC) latest) l) levels
 WHERE owed OR at >= owed_at
 GROUP BY 1, 2
HAVING count(*) > 1
 ORDER BY 1, 2
 LIMIT 5`

// MendSharedLevels says what to do about tenants whose levels replace each other.
const MendSharedLevels = "first record the level 0 for all but one tenant, once; a minute later, record their levels under that " +
	"tenant, with a dimension, and flush it. If this problem stays, record a level again in the next hour"

// checkSharedLevels looks for tenants whose levels replace each other at the provider.
func checkSharedLevels(ctx context.Context, in *Inspection) error {
	var customer, meter, one, other string
	rows := fetch.Rows(ctx, in.DB, "look for shared levels", sharedLevelsSQL)
	err := rows.Each([]any{&customer, &meter, &one, &other}, func() error {
		found := in.Add("usage.shared_level", health.Bad, MendSharedLevels,
			"the tenants %s and %s both send a level of %s to customer %s, who is billed only the later one", one, other, meter, customer)
		found.Subject = health.Subject{Meter: meter, Tenant: one, Customer: customer}
		found.Unbilled = true
		return nil
	})
	if pgerr.Missing(err) { // a relay that counts no usage need not read them
		return nil
	}
	return err
}
