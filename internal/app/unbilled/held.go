// Package unbilled reads and settles raw usage that waits for a decision: held windows, and rows of attached tables
// that counting has missed.
package unbilled

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Held is a tenant's usage of a meter that waits for a decision.
type Held struct {
	Tenant, Meter, Lane, Reason, Amount string
	RowLane                             string // see RowLaneSQL
}

// RowLaneSQL is the lane in which the tenant of the held window h has a customer, if it has no row for its meter's lane.
const RowLaneSQL = `
coalesce((SELECT min(c.exporter)
            FROM weir.customers c
           WHERE h.held = 'no_customer' AND c.tenant_key = h.tenant_key
          HAVING bool_or(c.customer IS NOT NULL)
             AND NOT bool_or(c.exporter IN (SELECT m.exporter FROM weir.meters m WHERE m.meter = h.meter))), '')`

const mostWindows = 50_000

// heldSQL reads what weir.write_off_usage would select, of the tenant $1 or of all.
const heldSQL = `
SELECT tenant_key, meter,
       coalesce((SELECT exporter FROM weir.meters m WHERE m.meter = h.meter ORDER BY valid_from DESC LIMIT 1), ''),
       held, trim_scale(CASE WHEN bool_and(level) THEN max(owed) ELSE sum(owed) END)::text, ` + RowLaneSQL + `
  FROM ((SELECT tenant_key, meter, held, aggregate = 'last' AS level, owed, from_at
           FROM weir.windows
          WHERE held IS NOT NULL AND owed IS NOT NULL AND $1 IN ('', tenant_key)
          ORDER BY from_at
          LIMIT $2)
         UNION ALL
        (SELECT tenant_key, meter, CASE meter WHEN '' THEN 'invalid' ELSE 'unknown_meter' END, false, value, from_at
           FROM weir.strays t
          WHERE $1 IN ('', tenant_key)
            AND NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter AND m.valid_from <= t.from_at)
          LIMIT $2)) h
 GROUP BY tenant_key, meter, held
 ORDER BY min(from_at), tenant_key, meter, held
 LIMIT $3`

// ReadHeld returns the usage that has waited longest, of one tenant or of all.
func ReadHeld(ctx context.Context, db machine.DB, tenant string, limit int) ([]Held, error) {
	return fetch.Structs[Held](ctx, db, "read held usage", heldSQL, tenant, mostWindows, limit)
}

// setCustomerSQL says that the usage is owed if no subscription is known for it. Otherwise a mistyped customer would
// make it free, in a lane that has free tenants.
const setCustomerSQL = `
INSERT INTO weir.customers (tenant_key, exporter, customer, paying)
VALUES ($1, $2, $3, nullif(EXISTS (SELECT FROM weir.payers WHERE exporter = $2)
                           AND NOT EXISTS (SELECT FROM weir.periods WHERE customer = $3 AND exporter = $2), false))
    ON CONFLICT DO NOTHING`

// SetCustomer gives a tenant its first customer in a lane.
func SetCustomer(ctx context.Context, tx pgx.Tx, tenant, lane, customer string) error {
	tag, err := tx.Exec(ctx, setCustomerSQL, tenant, lane, customer)
	if err == nil && tag.RowsAffected() == 0 {
		return errors.New("the tenant already has a row in weir.customers")
	}
	return err
}
