package unbilled

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Items are a tenant's items of one of the provider's meters that wait for a person, in one state and for one reason.
type Items struct {
	State, Reason           string
	Meter, Tenant, Customer string
	Amount                  string // "" if it isn't known
	Count                   int64
}

// mostPayloads limits the items whose values are read. The amount of the others is unknown.
const mostPayloads = 5_000

const itemsSQL = `
SELECT state, reason, coalesce(left(meter, 100), ''), tenant, coalesce(customer, ''),
       coalesce(trim_scale(sum(value))::text, ''), count(*)
  FROM (SELECT *, CASE WHEN row_number() OVER (ORDER BY id) <= $2
                       THEN (SELECT substring(payload ->> 'value' FROM '^-?[0-9]{1,30}(?:[.][0-9]{1,30})?$')::numeric
                               FROM weir.outbox o
                              WHERE o.id = a.id) END AS value
          FROM weir.attention a
         WHERE lane = ANY ($1)) items
 GROUP BY 1, 2, 3, 4, 5, value IS NULL`

// ReadItems returns the items of some lanes that wait for a person.
func ReadItems(ctx context.Context, db fetch.DB, lanes []string) ([]Items, error) {
	return fetch.Structs[Items](ctx, db, "add up the items of the queue", itemsSQL, lanes, mostPayloads)
}
