package invoice

import (
	"context"

	"github.com/weir-relay/weir/reconcile"
)

// A maximum goes on across a change of price, and its items add up to it only over the whole period. If it is lowered,
// the old price's items may keep the wrong one, and the new price's make up for that: by a negative item, which the
// provider may not bill, or by gains that are never sent. Both lines then equal their items. The windows know better.

// surplusSQL returns by how much a series' items before a change of price exceed its lowered maximum. The flag says
// that the line begins at that change. A window that is due may still take its surplus back.
// The windows of a tenant who has moved count in the new database.
const surplusSQL = linesSQL + `
SELECT b.tenant_key, s.address, s.mapping_version, b.at, b.n, '', b.at, b.opens, s.surplus
  FROM (SELECT * FROM bounds WHERE kind = 'price' OFFSET 0) b, weir.period(b.tenant_key, b.meter, b.at) p,
       LATERAL (SELECT a.address, max(a.mapping_version) AS mapping_version, sum(w.emitted) - max(w.total) AS surplus
                  FROM weir.windows w, weir.address(w) a
                 WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate = 'max'
                   AND coalesce(w.first_at, w.from_at) >= p.begins AND w.last_at < b.at
                 GROUP BY w.dimensions, a.address
                HAVING bool_or(w.lowered) AND bool_and(w.next_at IS NULL)) s
 WHERE s.surplus > 0 AND s.address ->> 'lane' = $1 AND s.address ->> 'mode' = $2
   AND NOT b.moved`

// moveSurpluses takes each such surplus from the tally of the old price, and adds it to that of the new one.
func (c *comparison) moveSurpluses(ctx context.Context) error {
	found, err := c.find(ctx, surplusSQL, c.without(func(t *tally) bool { return t.formula != reconcile.Sum }))
	for _, f := range found {
		if !f.flag {
			f.amount = f.amount.Neg()
		}
		f.line.addLacking(correctedMax, f.amount)
	}
	return err
}
