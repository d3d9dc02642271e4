package unbilled

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// behindSQL adds up what windows haven't sent since their latest item waits for a person. Only windows that make early
// items wait for that. The first three conditions are those of windows_early_idx.
const behindSQL = `
SELECT w.meter, w.tenant_key, coalesce(a.customer, ''), CASE WHEN a.reason = $2 THEN 'held' ELSE a.state END,
       trim_scale(sum(w.total - w.emitted - coalesce(w.written_off, 0)))::text
  FROM weir.windows w
  JOIN weir.attention a ON a.id = w.latest_item
 WHERE w.early_at IS NOT NULL AND w.next_at IS NOT NULL AND w.held IS NULL
   AND w.free IS NULL AND w.shadowed IS NULL AND a.lane = ANY ($1)
 GROUP BY 1, 2, 3, 4
HAVING sum(w.total - w.emitted - coalesce(w.written_off, 0)) <> 0`

// ReadBehind returns the usage that gathers behind the items of some lanes that wait for a person.
func ReadBehind(ctx context.Context, db fetch.DB, lanes []string) ([]Part, error) {
	rows := fetch.Rows(ctx, db, "add up the usage behind the queue", behindSQL, lanes, machine.Held)
	return fetch.Collect(rows, func(row pgx.CollectableRow) (p Part, err error) {
		var state, amount string
		err = row.Scan(&p.Meter, &p.Tenant, &p.Customer, &state, &amount)
		p.Reason = "behind." + state
		p.Why = "It waits behind earlier items that are " + state
		p.Quantity = QuantityOf(amount)
		return p, err
	})
}
