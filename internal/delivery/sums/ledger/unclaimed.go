package ledger

import (
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/audit"
)

// Unclaimed is a period's usage that a running subscription has a price for, and that isn't sent since all of the
// customer's tenants have paying = false.
type Unclaimed struct {
	Key, Customer, MeterID, Price, Meter, Tenant string

	Since        time.Time // its earliest usage
	Amount, Sent decimal.Decimal
}

// unclaimedSQL takes a lane, and the keys to return, or NULL for all. It leaves out periods with an earlier price.
const unclaimedSQL = `
SELECT key, p.customer, m.id, p.price, m.name, min(c.tenant_key) AS tenant,
       min(w.since) AS since, sum(w.amount) AS amount, sum(w.sent)
  FROM weir.audits a, json_to_recordset(a.result -> 'meters') AS m (name text, id text),
       weir.periods p, concat(p.item, p.meter, extract(epoch FROM p.begins)) key,
       LATERAL (SELECT tenant_key, every(paying IS FALSE) OVER () AS free FROM weir.customers
                 WHERE hashtext(customer) = hashtext(p.customer) AND customer = p.customer AND exporter = $1
                   AND (key = ANY ($2)) IS NOT FALSE) c,
       LATERAL (SELECT min(first_at) FILTER (WHERE free > 0 OR free = 0 AND aggregate = 'last') AS since,
                       CASE WHEN aggregate = 'last' AND count(free) > 0 -- the window of a repeated level has 0
                                 AND every(free IS NOT NULL OR next_at IS NOT NULL)
                            THEN (SELECT sum(level) FROM weir.last_levels(c.tenant_key, m.name, p.ends, p.ends))
                            WHEN aggregate IN ('last', 'max') THEN max(free) ELSE sum(free) END AS amount,
                       CASE WHEN aggregate IN ('last', 'max') THEN 0 ELSE sum(emitted) END AS sent
                  FROM weir.windows
                 WHERE c.free AND source = ANY (ARRAY(SELECT source FROM weir.cursors) || '{_repeat}')
                   AND (tenant_key, meter) = (c.tenant_key, m.name) AND first_at >= p.begins AND first_at < p.ends
                 GROUP BY aggregate, CASE aggregate WHEN 'max' THEN dimensions END) w
 WHERE a.kind = 'periods/' || $1 AND p.exporter = $1 AND p.meter = m.id
   AND EXISTS (SELECT FROM weir.periods
                WHERE (exporter, subscription, price) = ($1, p.subscription, p.price) AND ends > now()
               OFFSET 0)
 GROUP BY 1, 2, 3, 4, 5
HAVING sum(w.amount) > 0
 ORDER BY amount DESC`

const (
	unclaimedKind = "unclaimed/"
	maxUnclaimed  = 20
)

// NoteUnclaimed notes the largest amounts of such usage that would have cost money.
func (l Ledger) NoteUnclaimed(ctx context.Context, costs func(Unclaimed) bool) error {
	var payers []string // a customer's paying tenant may be in another database
	for _, p := range l {
		found, err := fetch.Values[string](ctx, p.DB, "read who pays",
			`SELECT customer FROM weir.customers WHERE exporter = $1 AND hashtext(customer) IS NOT NULL AND paying IS NOT FALSE`,
			p.Lane)
		if err != nil {
			return err
		}
		payers = Names(payers, found)
	}
	for _, p := range l {
		found, err := fetch.Structs[Unclaimed](ctx, p.DB, "look for free subscribers", unclaimedSQL, p.Lane, nil)
		if err != nil {
			return err
		}
		var noted struct{ Keys []string }
		for _, u := range found {
			if _, pays := slices.BinarySearch(payers, u.Customer); !pays && len(noted.Keys) < maxUnclaimed && costs(u) {
				noted.Keys = append(noted.Keys, u.Key)
			}
		}
		if err := audit.Remember(ctx, p.DB, unclaimedKind+p.Lane, noted); err != nil {
			return err
		}
	}
	return nil
}

// Unclaimed returns the noted usage that is still so and began over a day ago, by customer and meter.
func (p Part) Unclaimed(ctx context.Context) ([]Unpriced, error) {
	var noted struct{ Keys []string }
	if err := audit.Recall(ctx, p.DB, unclaimedKind+p.Lane, &noted); noted.Keys == nil {
		return nil, err
	}
	return fetch.Structs[Unpriced](ctx, p.DB, "look for free subscribers", `
SELECT customer, name, min(tenant), sum(amount), ''
  FROM (`+unclaimedSQL+`) u
 GROUP BY 1, 2
HAVING min(since) < now() - interval '1 day'
 ORDER BY 1, 2`, p.Lane, noted.Keys)
}
