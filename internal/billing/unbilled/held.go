package unbilled

import (
	"context"
	"errors"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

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

// withoutCustomerSQL returns the usage of the tenant $1 that waits for a customer in the lane of the meter $2.
const withoutCustomerSQL = `
WITH asked (tenant) AS (SELECT $1::text),
     lanes AS (SELECT DISTINCT ON (meter) meter, exporter FROM weir.meters ORDER BY meter, valid_from DESC)
SELECT exporter, meter, coalesce(trim_scale(amount)::text, ''), windows
  FROM (` + HeldSQL + `) h
  JOIN lanes USING (meter)
 WHERE held = 'no_customer' AND exporter = (SELECT exporter FROM lanes WHERE meter = $2)
 ORDER BY meter`

// setCustomerSQL says that the usage is owed if no subscription is known for it. Otherwise a mistyped customer would
// make it free, in a lane that has free tenants.
const setCustomerSQL = `
INSERT INTO weir.customers (tenant_key, exporter, customer, paying)
VALUES ($1, $2, $3, nullif(EXISTS (SELECT FROM weir.payers WHERE exporter = $2 AND plain IS NULL)
                           AND NOT EXISTS (SELECT FROM weir.periods WHERE customer = $3 AND exporter = $2), false))
    ON CONFLICT DO NOTHING`

// SetCustomer gives a tenant its first customer in the lane of a meter.
var SetCustomer = &problem.Answer{Verb: "set customer", Name: "set customer", Asks: "customer", Apply: setCustomer,
	Title: "Bill this tenant's usage to a customer",
	Effect: "weir adds a row to weir.customers. This customer then pays for the tenant's waiting usage, and for all its " +
		"later usage."}

func setCustomer(ctx context.Context, tx pgx.Tx, args problem.Args) (problem.Settled, error) {
	settled := problem.Settled{Outcome: "billed"}
	if n := utf8.RuneCountInString(args["customer"]); args["tenant"] == "" || n < 1 || n > 100 {
		return settled, errors.New("enter the customer's id at the provider, of up to 100 characters")
	}
	var lane string
	var windows int64
	share := problem.Share{Tenant: args["tenant"]}
	rows := fetch.Rows(ctx, tx, "read held usage", withoutCustomerSQL, share.Tenant, args["meter"])
	err := rows.Each([]any{&lane, &share.Meter, &share.Amount, &windows}, func() error {
		settled.Shares = append(settled.Shares, share)
		settled.Rows += windows
		return nil
	})
	if err != nil {
		return settled, err
	}
	if settled.Rows == 0 {
		return settled, errors.New("no usage of this tenant waits for a customer")
	}
	tag, err := tx.Exec(ctx, setCustomerSQL, share.Tenant, lane, args["customer"])
	if err == nil && tag.RowsAffected() == 0 {
		err = errors.New("the tenant already has a row in weir.customers")
	}
	return settled, err
}
