package gaps

import (
	"context"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// payersSQL leaves out the tenants that have never had a customer, but for one, which shows that the database says who pays.
const payersSQL = `
SELECT tenant_key, min(noted_at) FILTER (WHERE paying)
  FROM weir.payers
 WHERE exporter = $1 AND plain IS NULL AND tenant_key = ANY (ARRAY(
       SELECT tenant_key FROM weir.payers WHERE hashtext(customer) IS NOT NULL
        UNION ALL
       (SELECT tenant_key FROM weir.payers WHERE hashtext(exporter) = hashtext($1) AND plain IS NULL LIMIT 1)))
 GROUP BY 1`

// Payers has the tenants of whom the application says whether they pay, by database and key, with the time at which it
// first vouched for each, or nil.
type Payers map[[2]string]*time.Time

// PayersOnce returns a function that reads them when they are first needed.
func PayersOnce(ctx context.Context, c *scope.Config) func() (Payers, error) {
	return sync.OnceValues(func() (Payers, error) { return readPayers(ctx, c) })
}

func readPayers(ctx context.Context, c *scope.Config) (Payers, error) {
	var mu sync.Mutex
	all := Payers{}
	return all, c.Ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		// A role that counts no raw usage need not read them.
		may, err := fetch.Value[bool](ctx, d.DB, "read privileges", `SELECT has_table_privilege('weir.payers', 'SELECT')`)
		if err != nil || !may {
			return err
		}
		var tenant string
		var since *time.Time
		return fetch.Rows(ctx, d.DB, "read which tenants are paying", payersSQL, c.Lane).Each([]any{&tenant, &since}, func() error {
			mu.Lock()
			defer mu.Unlock()
			all[[2]string{d.Label, tenant}] = since
			since = nil
			return nil
		})
	})
}

// of reports whether the application says who pays for an item, and whether it may have vouched for it.
func (all Payers) of(it *ledger.Entry) (says, mayVouch bool) {
	since, says := all[[2]string{it.Database, it.TenantKey}]
	return says, since != nil && !it.InsertedAt.Before(*since)
}
