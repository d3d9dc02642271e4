package doctor

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/monitor"
)

// level is a tenant whose level on a meter isn't 0.
type level struct{ Lane, Customer, Meter, Tenant string }

const levelsSQL = `
SELECT DISTINCT m.exporter, coalesce(c.customer, w.tenant_key) COLLATE "C", w.meter, w.tenant_key
  FROM (SELECT DISTINCT ON (tenant_key, meter, dimensions) tenant_key, meter, total
          FROM weir.windows
         WHERE aggregate = 'last' AND from_at > now() - interval '35 days'
         ORDER BY tenant_key, meter, dimensions, last_at DESC) w
  JOIN (SELECT DISTINCT meter, exporter FROM weir.meters WHERE aggregate = 'last') m USING (meter)
  LEFT JOIN weir.customers c ON (c.tenant_key, c.exporter) = (w.tenant_key, m.exporter)
 WHERE w.total <> 0
   AND NOT EXISTS (SELECT FROM weir.tenants t WHERE t.tenant_key = w.tenant_key AND t.state = 'moved')
 ORDER BY 1, 2, 3, 4`

// readLevels reads what sharedLevels compares.
func (d *Doctor) readLevels(ctx context.Context) {
	rows, err := d.db.Query(ctx, levelsSQL)
	if err == nil {
		d.levels, err = pgx.CollectRows(rows, pgx.RowToStructByPos[level])
	}
	if err != nil {
		d.trouble("usage", err)
	}
}

// sharedLevels returns the first five customers whose tenants in two databases replace each other's level at the provider.
// Each database's health has those within it.
func sharedLevels(all []*Doctor) (found []Finding) {
	type sender struct{ tenant, label string }
	first := map[[3]string]sender{}
	for _, d := range all {
		for _, l := range d.levels {
			line, this := [3]string{l.Lane, l.Customer, l.Meter}, sender{l.Tenant, d.Config.Label()}
			if other, known := first[line]; !known {
				first[line] = this
			} else if other.tenant != this.tenant && other.label != this.label && len(found) < 5 {
				found = append(found, Finding{Check: "usage", Level: Fail, Fix: monitor.MendSharedLevels,
					What: fmt.Sprintf("the tenants %q in %s and %q in %s both send a level of %s to customer %q, who is billed only the later one",
						other.tenant, other.label, this.tenant, this.label, l.Meter, l.Customer)})
			}
		}
	}
	return found
}
