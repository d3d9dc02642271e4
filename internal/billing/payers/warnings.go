package payers

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// This file has what probably makes a bill wrong, but may be intended.

// withoutCustomerSQL returns for each of the lanes $1 the tenant that has been paying without a customer for longest,
// and how many have been for a day. Only their own history is read.
const withoutCustomerSQL = `
SELECT DISTINCT ON (exporter) exporter, tenant_key, since, now(), count(*) OVER (PARTITION BY exporter)
  FROM weir.customers c, LATERAL (
       SELECT min(noted_at) AS since
         FROM weir.payers
        WHERE (tenant_key, exporter) = (c.tenant_key, c.exporter)
          AND noted_at > (SELECT coalesce(max(noted_at), '-infinity') FROM weir.payers
                           WHERE (tenant_key, exporter) = (c.tenant_key, c.exporter)
                             AND (customer IS NOT NULL OR paying IS NOT TRUE))) y
 WHERE exporter = ANY ($1) AND paying AND customer IS NULL AND meters IS DISTINCT FROM '{}'
   AND since <= now() - interval '1 day'
 ORDER BY exporter, since, tenant_key`

// WithoutCustomer returns a warning for each of the lanes in which tenants are said to pay, but are free.
func WithoutCustomer(ctx context.Context, db machine.DB, lanes []string) ([]problem.Case, error) {
	type longest struct {
		Lane, Tenant string
		Since, Now   time.Time
		Tenants      int
	}
	found, err := fetch.Structs[longest](ctx, db, "read who pays", withoutCustomerSQL, lanes)
	var all []problem.Case
	for _, l := range found {
		p := NoCustomer.New(
			"store the tenant's customer id "+whereCustomersAre+". weir then bills its usage since the subscription began. "+
				"If the tenant is meant to be free, set paying to false",
			"tenant %q has had paying = true and no customer for %s, so its usage isn't billed",
			l.Tenant, units.Age(l.Now.Sub(l.Since)))
		if l.Tenants > 1 {
			p.Text += fmt.Sprintf(". %d tenants have been in that state for over a day. To list them, run "+
				"`SELECT tenant_key FROM weir.customers WHERE paying AND customer IS NULL`", l.Tenants)
		}
		p.Subject = problem.Subject{Lane: l.Lane, Tenant: l.Tenant}
		p.Since = &l.Since
		all = append(all, p)
	}
	return all, err
}
