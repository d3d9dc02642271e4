package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// Tenant is one that has counted usage or a row in weir.customers.
type Tenant struct {
	Key       string
	Name      string // by usage.customers_query, or ""
	Customers []string
	// Unsettled is the number of its customers' invoice lines that wait for a person, as far as this database knows.
	Unsettled int
}

// tenantsSQL skips through the index of the windows, so it reads one entry for each source and tenant.
const tenantsSQL = `
WITH RECURSIVE counted (source, key, n) AS (
    SELECT source, $1::text COLLATE "C", 0 FROM weir.cursors
     UNION ALL
    SELECT source, (SELECT min(w.tenant_key) FROM weir.windows w WHERE w.source = c.source AND w.tenant_key > c.key), n + 1
      FROM counted c
     WHERE key IS NOT NULL AND n < $2::integer
), page AS (
    SELECT key FROM counted WHERE key > $1
     UNION
   (SELECT DISTINCT tenant_key FROM weir.customers WHERE tenant_key > $1 ORDER BY 1 LIMIT $2::integer)
     ORDER BY 1
     LIMIT $2::integer
)
SELECT key, coalesce((SELECT min(tenant_name) FROM weir.customers WHERE tenant_key = key), '') AS name, customers,
       (SELECT count(*) FROM weir.invoice_lines l
         WHERE ` + ledger.UndecidedSQL + ` AND l.customer = ANY (customers || key)) AS unsettled
  FROM page, LATERAL (SELECT array_agg(DISTINCT customer COLLATE "C") AS customers
                        FROM weir.customers WHERE tenant_key = key AND customer <> '') c
 ORDER BY key`

// ReadTenants returns the first tenants whose keys sort after one, by their bytes.
func ReadTenants(ctx context.Context, db machine.DB, after string, limit int) ([]Tenant, error) {
	return list[Tenant](ctx, db, "list tenants", tenantsSQL, after, limit)
}
