package ledger

import (
	"context"
	"encoding/json"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// A tenant's row may name a customer, and leave the rest to the subscriptions. If that customer pays for one that has
// no price for a meter, the usage isn't sent, although nobody has said that it is free.

// Unpriced is such usage of one customer and meter.
type Unpriced struct {
	Customer, Meter, Tenant string
	Amount                  decimal.Decimal
	Sold                    bool // some other customer has had a price for the meter
}

// unpricedSQL takes a lane, and since when each customer has paid. A sign-up may take an hour to be complete.
const unpricedSQL = `
WITH sold AS MATERIALIZED (
    SELECT DISTINCT s.key
      FROM (SELECT * FROM weir.payers WHERE hashtext(customer) IS NOT NULL OFFSET 0) y, jsonb_each_text(y.subscribed) s
     WHERE y.exporter = $1 AND s.value <> '{}'
)
SELECT c.customer, m.meter, min(c.tenant_key), trim_scale(sum(w.amount)), m.meter IN (TABLE sold)
  FROM jsonb_each_text($2::text::jsonb) paid,
       LATERAL (SELECT * FROM weir.customers c WHERE hashtext(c.customer) = hashtext(paid.key) OFFSET 0) c,
       LATERAL (SELECT DISTINCT meter FROM weir.meters
                 WHERE exporter = $1 AND c.exporter = $1 AND c.customer = paid.key AND c.paying IS NULL
                   AND (meter = ANY (c.meters)) IS NOT FALSE
                   AND (weir.payer(c.tenant_key, $1, meter, now())).standing = 'free') m,
       LATERAL (SELECT CASE WHEN min(aggregate) IN ('last', 'max') THEN max(free) ELSE sum(free) END AS amount
                  FROM (SELECT * FROM weir.windows w WHERE w.tenant_key = c.tenant_key AND w.free IS NOT NULL OFFSET 0) w
                 WHERE w.meter = m.meter AND w.last_at >= paid.value::timestamptz
                   AND (w.rows > 0 OR w.aggregate = 'time_weighted') -- not only a repeated level
                HAVING greatest(min(w.first_at), paid.value::timestamptz) < now() - interval '1 hour') w
 WHERE w.amount > 0
 GROUP BY 1, 2
 ORDER BY 5 DESC, 4 DESC, 1, 2
 LIMIT 20`

func (p Part) unpricedOf(ctx context.Context, paid map[string]time.Time) ([]Unpriced, error) {
	if len(paid) == 0 {
		return nil, nil
	}
	text, err := json.Marshal(paid)
	if err != nil {
		return nil, err
	}
	return fetch.Structs[Unpriced](ctx, p.DB, "look for usage without a price", unpricedSQL, p.Lane, string(text))
}

const unpricedKind = "unpriced/"

// NoteUnpriced notes the customers with the most such usage. paid says since when each has had a paid subscription.
func (p Part) NoteUnpriced(ctx context.Context, paid map[string]time.Time) error {
	found, err := p.unpricedOf(ctx, paid)
	if err != nil {
		return err
	}
	noted := map[string]time.Time{}
	for _, u := range found {
		noted[u.Customer] = paid[u.Customer]
	}
	return p.notes().Remember(ctx, unpricedKind+p.Lane, noted)
}

// Unpriced returns what the noted customers still have no price for.
func (p Part) Unpriced(ctx context.Context) ([]Unpriced, error) {
	var noted map[string]time.Time
	if err := p.notes().Recall(ctx, unpricedKind+p.Lane, &noted); err != nil {
		return nil, err
	}
	return p.unpricedOf(ctx, noted)
}
