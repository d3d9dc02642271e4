package unbilled

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/engine/count/store"
	"github.com/weir-relay/weir/machine"
)

// Held is a tenant's usage of a meter that waits for a decision.
type Held struct {
	Tenant, Meter, Lane, Reason, Amount string
	// RowLane is the lane in which the tenant has a customer, if it has no row for its meter's lane.
	RowLane string
}

// MostWindowsSQL limits the held windows that are read, and likewise the rows of weir.strays.
const MostWindowsSQL = "50000"

// HeldSQL adds up held usage by tenant, meter and reason. It needs a query "asked" whose column tenant is a tenant, or
// empty for all. decidable says that weir.write_off_usage would select some of it.
const HeldSQL = `
SELECT tenant_key, meter, held, count(*) AS windows, sum(rows) AS rows, min(from_at) AS since,
       bool_or(decidable) AS decidable,
       CASE WHEN count(amount) < count(*) THEN NULL WHEN bool_and(level) THEN max(amount) ELSE sum(amount) END AS amount,
       coalesce((SELECT min(c.exporter)
                   FROM weir.customers c
                  WHERE h.held = 'no_customer' AND c.tenant_key = h.tenant_key
                 HAVING bool_or(c.customer IS NOT NULL)
                    AND NOT bool_or(c.exporter IN (SELECT m.exporter FROM weir.meters m WHERE m.meter = h.meter))), '') AS row_lane
  FROM ((SELECT tenant_key, meter, held, rows, from_at, aggregate = 'last' AS level, owed IS NOT NULL AS decidable,
                CASE WHEN aggregate IN ('last', 'max', 'unique') THEN owed
                     ELSE total - emitted - coalesce(written_off, 0) END AS amount
           FROM weir.windows w
          WHERE held IS NOT NULL AND (SELECT tenant FROM asked) IN ('', tenant_key) AND NOT (` + store.PlannedSQL + `)
          ORDER BY from_at
          LIMIT ` + MostWindowsSQL + `)
         UNION ALL
        (SELECT tenant_key, meter, CASE WHEN meter = '' THEN 'invalid' WHEN known THEN 'window_locked' ELSE 'unknown_meter' END,
                rows, from_at, false, NOT known, CASE meter WHEN '' THEN nullif(value, 0) ELSE value END
           FROM weir.strays t,
                LATERAL (SELECT EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter AND m.valid_from <= t.from_at)) m (known)
          WHERE (SELECT tenant FROM asked) IN ('', tenant_key)
          ORDER BY source, meter
          LIMIT ` + MostWindowsSQL + `)) h
 GROUP BY tenant_key, meter, held`

const decidableSQL = `
WITH asked (tenant) AS (SELECT $1::text)
SELECT tenant_key, meter,
       coalesce((SELECT exporter FROM weir.meters m WHERE m.meter = h.meter ORDER BY valid_from DESC LIMIT 1), ''),
       held, coalesce(trim_scale(amount)::text, ''), row_lane
  FROM (` + HeldSQL + `) h
 WHERE decidable
 ORDER BY since, tenant_key, meter, held
 LIMIT $2`

// ReadHeld returns the usage that has waited longest, of one tenant or of all.
func ReadHeld(ctx context.Context, db machine.DB, tenant string, limit int) ([]Held, error) {
	return fetch.Structs[Held](ctx, db, "read held usage", decidableSQL, tenant, limit)
}

// setCustomerSQL says that the usage is owed if no subscription is known for it. Otherwise a mistyped customer would
// make it free, in a lane that has free tenants.
const setCustomerSQL = `
INSERT INTO weir.customers (tenant_key, exporter, customer, paying)
VALUES ($1, $2, $3, nullif(EXISTS (SELECT FROM weir.payers WHERE exporter = $2 AND plain IS NULL)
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
