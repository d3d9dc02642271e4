package inspect

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Misaddressed are rejected items that wait for a person, and name the same customer.
type Misaddressed struct {
	Lane     string `json:"lane"`
	Customer string `json:"customer"`
	// Successor is the other customer that weir.customers has for their tenants by now, or "".
	Successor string   `json:"new_customer,omitempty"`
	Tenants   []string `json:"tenants"`
	Items     int64    `json:"items"`
	// Partial reports that the customer has items of further tenants.
	Partial bool `json:"-"`
}

const misaddressedSQL = `
SELECT lane, customer, successor, array_agg(tenant ORDER BY tenant), sum(items)::bigint,
       count(*) OVER (PARTITION BY lane, customer) > 1
  FROM (SELECT lane, customer, tenant, count(*) AS items
          FROM weir.attention
         WHERE reason = $1 AND state = 'rejected' AND customer IS NOT NULL
         GROUP BY 1, 2, 3) a,
       coalesce((SELECT nullif(c.customer, a.customer) FROM weir.customers c
                  WHERE (c.tenant_key, c.exporter) = (a.tenant, a.lane)), '') AS successor
 GROUP BY 1, 2, 3
 ORDER BY 5 DESC, 1, 2, 3
 LIMIT $2`

// ReadMisaddressed returns the items that are rejected with a code, by customer and successor, the most first.
func ReadMisaddressed(ctx context.Context, db machine.DB, code string, limit int) ([]Misaddressed, error) {
	return fetch.Structs[Misaddressed](ctx, db, "count the dead-letter queue's items by customer", misaddressedSQL, code, limit)
}

const latestRemovedSQL = `
SELECT EXISTS (SELECT FROM weir.removals
                WHERE greatest((unconfirmed ->> $1::text)::timestamptz, (confirmed ->> $1::text)::timestamptz) >= $2)`

// RemovedSince reports whether retention may have removed an item that a lane has sent since a time.
func RemovedSince(ctx context.Context, db machine.DB, lane string, since time.Time) (bool, error) {
	return fetch.Value[bool](ctx, db, "check whether retention has removed the lane's sent items", latestRemovedSQL, lane, since)
}
