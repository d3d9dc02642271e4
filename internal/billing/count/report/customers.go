package report

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// StrayCustomer is a tenant that has no customer in Lane, but one in the lane Unknown.
type StrayCustomer struct{ Lane, Tenant, Unknown string }

const strayCustomersSQL = `
SELECT lane, c.tenant_key, c.exporter
  FROM (SELECT DISTINCT unnest($1::text[]) AS lane) l, LATERAL (
       SELECT * FROM (SELECT * FROM weir.customers WHERE hashtext(customer) IS NOT NULL OFFSET 0) c -- past the free tenants
        WHERE c.exporter <> ALL ($2::text[] || ARRAY(SELECT jsonb_object_keys(lanes) FROM weir.relays WHERE seen_at > now() - interval '5 minutes'))
          AND NOT EXISTS (SELECT FROM weir.customers o WHERE (o.tenant_key, o.exporter) = (c.tenant_key, l.lane))
        LIMIT 1) c
 ORDER BY lane`

// ReadStrayCustomers returns at most one for each of the billing lanes. A lane is unknown unless it is configured, or a
// running relay has it.
func ReadStrayCustomers(ctx context.Context, db store.Queryer, billing, configured []string) ([]StrayCustomer, error) {
	return fetch.Structs[StrayCustomer](ctx, db, "read weir.customers", strayCustomersSQL, billing, configured)
}
