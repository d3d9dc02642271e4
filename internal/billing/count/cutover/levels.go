package cutover

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Divided is a tenant's billing period within which a last value moves to another lane. Each provider bills the latest
// level that it has got, so both bill that period.
type Divided struct {
	TenantKey string    `json:"tenant_key"`
	Ends      time.Time `json:"ends"`
}

// dividedSQL finds the tenants that have had a level lately, and whose period neither begins at $2 nor ends in that hour.
const dividedSQL = `
SELECT t.tenant_key, p.ends
  FROM (SELECT tenant_key, max(last_at) AS last_at
          FROM weir.windows
         WHERE meter = $1 AND aggregate = 'last' AND total <> 0
         GROUP BY tenant_key) t,
       weir.period(t.tenant_key, $1, $2::timestamptz) p
 WHERE t.last_at >= least(p.begins, now()) - interval '35 days' AND p.begins < $2 AND p.ends >= $2 + interval '1 hour'
   AND NOT EXISTS (SELECT FROM weir.tenants s WHERE s.tenant_key = t.tenant_key AND s.state = 'moved')
 ORDER BY p.ends, t.tenant_key`

// Divides returns the periods that the schedule's cutovers at a time divide, by their end.
func (s Schedule) Divides(ctx context.Context, db store.Queryer, at time.Time) ([]Divided, error) {
	if s.Aggregate != "last" {
		return nil, nil
	}
	lane := func(holding map[string]Cutover, tenant string) string {
		c, own := holding[tenant]
		if !own {
			c = holding[""]
		}
		if c.Route == nil { // another job reports to the meter's own provider
			return s.Own.Lane
		}
		return c.Route.Lane
	}
	before, after := s.Holding(at.Add(-time.Second)), s.Holding(at)
	running, err := fetch.Structs[Divided](ctx, db, "read the billing periods of "+s.Meter, dividedSQL, s.Meter, at)
	var divided []Divided
	for _, d := range running {
		if lane(before, d.TenantKey) != lane(after, d.TenantKey) {
			divided = append(divided, d)
		}
	}
	return divided, err
}
