package invoice

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
)

// Usage without a subscription or a price is owed only if the application vouches for it, with paying = true.

// unlinedUsage is an item, and its place.
type unlinedUsage struct {
	*ledger.Entry
	settle.Place
	vouched bool
}

// payersSQL leaves out the tenants that have never had a customer, but for one, which shows that the database says who pays.
const payersSQL = `
SELECT tenant_key, min(noted_at) FILTER (WHERE paying)
  FROM weir.payers
 WHERE exporter = $1 AND tenant_key = ANY (ARRAY(
       SELECT tenant_key FROM weir.payers WHERE hashtext(customer) IS NOT NULL
        UNION ALL
       (SELECT tenant_key FROM weir.payers WHERE hashtext(exporter) = hashtext($1) LIMIT 1)))
 GROUP BY 1`

// payers has the tenants of whom the application says whether they pay, by database and key, with the time at which it
// first vouched for each, or nil.
type payers map[[2]string]*time.Time

// payersOnce returns a function that reads them when they are first needed.
func (c *Config) payersOnce(ctx context.Context) func() (payers, error) {
	return sync.OnceValues(func() (payers, error) { return c.payers(ctx) })
}

func (c *Config) payers(ctx context.Context) (payers, error) {
	var mu sync.Mutex
	all := payers{}
	return all, c.ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		// A role that counts no raw usage need not read them.
		may, err := fetch.Value[bool](ctx, d.DB, "read privileges", `SELECT has_table_privilege('weir.payers', 'SELECT')`)
		if err != nil || !may {
			return err
		}
		var tenant string
		var since *time.Time
		return fetch.Rows(ctx, d.DB, "read who pays", payersSQL, c.Lane).Each([]any{&tenant, &since}, func() error {
			mu.Lock()
			defer mu.Unlock()
			all[[2]string{d.Label, tenant}] = since
			since = nil
			return nil
		})
	})
}

// of reports whether the application says who pays for an item, and whether it may have vouched for it.
func (all payers) of(it *ledger.Entry) (says, mayVouch bool) {
	since, says := all[[2]string{it.Database, it.TenantKey}]
	return says, since != nil && !it.InsertedAt.Before(*since)
}

// vouchedSQL returns the numbers of the items that are vouched for. The subject_ref of a window begins with its source,
// meter and start. Other items have only the provider's meter. $6 names a customer of whom no subscription is listed: if
// weir.periods has one, it is on a test clock, and its invoices aren't listed either.
const vouchedSQL = `
SELECT i.n
  FROM unnest($2::text[], $3::text[], $4::text[], $5::timestamptz[], $6::text[])
       WITH ORDINALITY i (tenant, ref, event, at, unlisted, n),
       LATERAL (SELECT coalesce(max(meter), i.event) AS meter
                  FROM weir.meters
                 WHERE starts_with(substr(i.ref, strpos(i.ref, '/') + 1), meter || '/2')) m,
       weir.payer(i.tenant, $1, m.meter, i.at) p
 WHERE p.standing = 'vouched'
   AND NOT EXISTS (SELECT FROM weir.periods s WHERE s.customer = i.unlisted AND s.exporter = $1 AND s.item <> '' OFFSET 0)`

// noteVouched sets the field vouched of each usage.
func (c *surveyor) noteVouched(ctx context.Context, all []*unlinedUsage) error {
	return c.ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		own := slices.DeleteFunc(slices.Clone(all), func(u *unlinedUsage) bool { return u.Database != d.Label })
		if len(own) == 0 {
			return nil
		}
		var tenants, refs, events []string
		unlisted := make([]string, len(own))
		var times []time.Time
		for i, u := range own {
			if c.subscriptions[u.Customer] == nil {
				unlisted[i] = u.Customer
			}
			tenants = append(tenants, u.TenantKey)
			refs = append(refs, u.SubjectRef)
			events = append(events, u.Entry.Meter)
			times = append(times, u.At)
		}
		found, err := fetch.Values[int](ctx, d.DB, "read who pays", vouchedSQL,
			c.Lane, tenants, refs, events, times, unlisted)
		for _, n := range found {
			own[n-1].vouched = true
		}
		return err
	})
}
