package payers

import (
	"context"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Tenant is one that has counted usage, a row in weir.customers, or outbox items for a customer.
type Tenant struct {
	Key       string
	Name      string // by usage.customers_query, or ""
	Customers []string
	// Unsettled is the number of its customers' invoice lines that wait for a person, as far as this database knows.
	Unsettled int
	// Lookup is the name that finds its page: Key, or its customer if only an index of customers leads to its items.
	Lookup string
	// Partial is set if the outbox has more customers than were read, so that the list may lack quiet tenants.
	Partial bool
}

// These limit how much of the outbox the list reads. It has no index of tenants, which every insert would pay for.
const (
	newestItems     = 20_000 // as far as weir explain looks for a tenant
	mostOfCustomers = 5_000
)

// tenantsSQL skips through the index of the windows, so it reads one entry for each source and tenant. In the outbox
// it reads the newest items, and skips through the index of customers for the last item of each. So it does in the packs.
const tenantsSQL = `
WITH RECURSIVE counted (source, key, n) AS (
    SELECT source, $1::text COLLATE "C", 0 FROM weir.cursors
     UNION ALL
    SELECT source, (SELECT min(w.tenant_key) FROM weir.windows w WHERE w.source = c.source AND w.tenant_key > c.key), n + 1
      FROM counted c
     WHERE key IS NOT NULL AND n < $2::integer
), last_items (hash, tenant_key, customer, n) AS (
    SELECT 2147483648, NULL::text, NULL::text, 0
     UNION ALL
    SELECT i.*, l.n + 1
      FROM last_items l,
           LATERAL (SELECT ` + ledger.CustomerSQL + `::bigint, o.tenant_key, o.payload ->> 'customer'
                      FROM weir.outbox o
                     WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` < l.hash
                     ORDER BY ` + ledger.CustomerSQL + ` DESC, o.inserted_at DESC
                     LIMIT 1) i
     WHERE l.n <= $4::integer
), last_packs (hash, tenant_key, customer, n) AS (
    SELECT 2147483648, NULL::text, NULL::text, 0
     UNION ALL
    SELECT k.*, l.n + 1
      FROM last_packs l,
           LATERAL (SELECT hashtext(customer)::bigint, tenant_key, customer
                      FROM weir.packs
                     WHERE hashtext(customer) < l.hash
                     ORDER BY hashtext(customer) DESC, inserted_until DESC
                     LIMIT 1) k
     WHERE l.n <= $4::integer
), enqueued AS (
    SELECT tenant_key COLLATE "C" AS key, array_agg(DISTINCT customer COLLATE "C") AS customers, bool_or(recent) AS recent
      FROM ((SELECT tenant_key, payload ->> 'customer' AS customer, true AS recent
               FROM weir.outbox ORDER BY id DESC LIMIT $3::integer)
             UNION
            (SELECT tenant_key, customer, true FROM weir.packs ORDER BY id DESC LIMIT $3::integer)
             UNION
            SELECT tenant_key, customer, false FROM (TABLE last_items UNION ALL TABLE last_packs) l) i
     WHERE tenant_key COLLATE "C" > $1 AND customer <> ''
     GROUP BY 1
     ORDER BY 1
     LIMIT $2::integer
), known AS (
    SELECT key FROM counted WHERE key > $1
     UNION
   (SELECT DISTINCT tenant_key FROM weir.customers WHERE tenant_key > $1 ORDER BY 1 LIMIT $2::integer)
), page AS (
    SELECT key FROM known UNION SELECT key FROM enqueued ORDER BY 1 LIMIT $2::integer
)
SELECT key, coalesce((SELECT min(tenant_name) FROM weir.customers WHERE tenant_key = key), '') AS name, c.customers,
       (SELECT count(*) FROM weir.invoice_lines l
         WHERE ` + ledger.NeedsPersonSQL + ` AND l.customer = ANY (c.customers || key)) AS unsettled,
       CASE WHEN e.recent OR key IN (SELECT key FROM known) THEN key ELSE e.customers[1] END AS lookup,
       EXISTS (SELECT FROM (TABLE last_items UNION ALL TABLE last_packs) l WHERE n > $4::integer) AS partial
  FROM page
  LEFT JOIN enqueued e USING (key),
       LATERAL (SELECT coalesce(array_agg(DISTINCT customer COLLATE "C"), e.customers) AS customers
                  FROM weir.customers WHERE tenant_key = key AND customer <> '') c
 ORDER BY key`

// ReadTenants returns the first tenants whose keys sort after one, by their bytes.
func ReadTenants(ctx context.Context, db machine.DB, after string, limit int) ([]Tenant, error) {
	return asjson.List[Tenant](ctx, db, "list tenants", tenantsSQL, after, limit, newestItems, mostOfCustomers)
}
