package payers

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// RecentCustomer is somebody whom a lane bills, and of whom weir knows no subscription.
type RecentCustomer struct {
	ID      string
	HasItem bool // otherwise its usage is still in a window, and can get another customer
}

// recentCustomersSQL takes a lane, its mode and its account. It returns ten customers at most, since each takes a request.
// Rejected and quarantined items are left out: the queue has them, or a person has dealt with them.
const recentCustomersSQL = `
WITH recent AS (
    SELECT o.payload ->> 'customer' AS customer, o.inserted_at AS at, true AS has_item
      FROM (SELECT * FROM weir.outbox ORDER BY id DESC LIMIT 10000) o
     WHERE o.exporter = $1 AND o.mode = $2 AND o.destination_account IN ('', $3)
       AND o.inserted_at > now() - interval '1 day'
       AND (SELECT d.open OR d.state = 'accepted' FROM weir.deliveries d WHERE d.id = o.id)
     UNION ALL
    SELECT a.address ->> 'customer', (unsent.w).last_at, false
      FROM (SELECT w FROM weir.windows w
             WHERE next_at IS NOT NULL AND held IS NULL AND revision = 0
             ORDER BY next_at DESC
             LIMIT 200) unsent,
           weir.address(unsent.w) a
     WHERE a.address ->> 'lane' = $1 AND a.address ->> 'mode' = $2 AND a.address ->> 'account' IN ('', $3)
)
SELECT customer, bool_or(has_item)
  FROM recent r
 WHERE customer <> ''
   AND NOT EXISTS (SELECT FROM weir.periods p -- A span without an item only says when to ask about the customer again.
                    WHERE p.customer = r.customer AND p.exporter = $1 AND p.item <> '')
 GROUP BY customer
 ORDER BY bool_or(has_item) DESC, max(at) DESC, customer
 LIMIT 10`

// ReadRecentCustomers returns the latest few of a lane, first those with items.
func ReadRecentCustomers(ctx context.Context, db machine.DB, lane, mode, account string) ([]RecentCustomer, error) {
	return fetch.Structs[RecentCustomer](ctx, db, "read recent customers", recentCustomersSQL, lane, mode, account)
}
