package periods

import (
	"context"
	_ "embed"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

//go:embed edges.sql
var edgesSQL string

// Meter is a meter of raw usage that the lane sends.
type Meter struct {
	Name  string `json:"name"`
	Event string `json:"-"` // the provider's name for it
	// Periodic means that it is billed once for each period: max and unique.
	Periodic bool `json:"periodic"`
	// NeedsCustomer means that a tenant_key isn't itself a customer.
	NeedsCustomer bool `json:"needs_customer"`
}

const forgetSQL = `DELETE FROM weir.periods WHERE exporter = $1 AND ends < now() - interval '40 days'`

// derive brings a database's weir.edges and weir.payers in line with its weir.periods and weir.customers.
// With give, the database first gets the periods of its customers.
func (r *round) derive(ctx context.Context, db DB, give bool) error {
	type identified struct {
		Meter
		ID string `json:"id"`
	}
	meters := []identified{}
	for _, m := range r.Meters {
		if id := r.meters[m.Event]; id != "" {
			meters = append(meters, identified{m, id})
		}
	}
	text, err := json.Marshal(meters)
	if err != nil {
		return err
	}
	if db == r.DB {
		r.state.Meters = text
	}
	// weir.payers waits until weir.periods has all subscriptions.
	subscribed := (give || db == r.DB) && !r.state.Listed.IsZero() && !r.denied
	d := derivation{
		lane: r.Lane, kind: "derived/" + r.Lane, level: pgx.ReadCommitted, settings: fmt.Sprint(string(text), subscribed),
		own: r.ownCustomers(), read: r.readAt(), began: r.began,
	}
	several := len(r.Databases) > 1
	if several { // the edges of a tenant who is moved here meanwhile must not be judged without its periods
		d.level = pgx.RepeatableRead
	}
	d.prepare = func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, completeSQL, r.Lane)
		if err == nil && several {
			d.customers, err = r.customers(ctx, tx)
		}
		if err == nil && give {
			err = r.copyPeriods(ctx, tx, d.customers)
		}
		if err == nil {
			_, err = tx.Exec(ctx, forgetSQL, r.Lane)
		}
		return err
	}
	d.derive = func(tx pgx.Tx, tenants []string) ([]string, error) {
		changed, err := fetch.Values[string](ctx, tx, "write edges", edgesSQL, r.Lane, string(text), d.customers, tenants)
		if err != nil || !subscribed {
			return changed, err
		}
		payers, err := d.noteSubscribed(ctx, tx, string(text), tenants)
		return append(changed, payers...), err
	}
	err = d.run(ctx, db)
	if db == r.DB {
		r.size = d.size
	}
	return fetch.Wrap("update the tenants' billing periods in weir.edges", err)
}

// tenantsSQL begins a statement with the tenants that have windows, if a tenant may be its own customer ($2). It steps
// through the windows' index from one tenant to the next.
const tenantsSQL = `
WITH RECURSIVE tenants (source, tenant_key) AS (
    (SELECT source, tenant_key FROM weir.windows WHERE $2 ORDER BY 1, 2 LIMIT 1)
     UNION ALL
    SELECT n.* FROM tenants t, LATERAL (
           SELECT w.source, w.tenant_key FROM weir.windows w WHERE (w.source, w.tenant_key) > (t.source, t.tenant_key) ORDER BY 1, 2 LIMIT 1) n
)`

// customersSQL returns the present and recent customers of a database's tenants. A tenant who was moved here has edges.
const customersSQL = tenantsSQL + `
SELECT tenant_key FROM tenants
 UNION
SELECT customer COLLATE "C" FROM weir.customers WHERE exporter = $1 AND hashtext(customer) IS NOT NULL
 UNION
SELECT customer COLLATE "C"
  FROM weir.payers y
 WHERE exporter = $1 AND hashtext(customer) IS NOT NULL
   AND (SELECT max(noted_at) FROM weir.payers WHERE (tenant_key, exporter) = (y.tenant_key, $1)) > now() - interval '40 days'
 UNION
SELECT l.value COLLATE "C" FROM weir.edges e, jsonb_each_text(e.learnt) l WHERE e.learnt IS NOT NULL AND e.at > now() - interval '35 days'`

// customers is never nil without an error, since edges.sql takes nil for all.
func (l *Learner) customers(ctx context.Context, tx pgx.Tx) ([]string, error) {
	return fetch.Values[string](ctx, tx, "read the tenants' customers", customersSQL, l.Lane, l.ownCustomers())
}

// ownCustomers reports whether a tenant without a row in weir.customers is its own customer for some meter.
func (l *Learner) ownCustomers() bool {
	return slices.ContainsFunc(l.Meters, func(m Meter) bool { return !m.NeedsCustomer })
}

const ofCustomersSQL = `SELECT coalesce(jsonb_agg(p), '[]')::text FROM weir.periods p WHERE exporter = $1 AND customer = ANY ($2::text[])`

// replaceSQL makes $2 the lane's periods, and writes only what differs.
const replaceSQL = `
WITH given AS MATERIALIZED (
    SELECT * FROM jsonb_populate_recordset(NULL::weir.periods, $2::text::jsonb)
), removed AS (
    DELETE FROM weir.periods p
     WHERE exporter = $1 AND NOT EXISTS (SELECT FROM given g WHERE (g.subscription, g.item, g.begins) = (p.subscription, p.item, p.begins))
)
INSERT INTO weir.periods
SELECT * FROM given EXCEPT SELECT * FROM weir.periods WHERE exporter = $1
    ON CONFLICT (exporter, subscription, item, begins) DO UPDATE
   SET (ends, customer, meter, price, added, repriced, flexible, seen_at, renews, fate, after_trial) =
       (excluded.ends, excluded.customer, excluded.meter, excluded.price, excluded.added, excluded.repriced, excluded.flexible, excluded.seen_at,
        excluded.renews, excluded.fate, excluded.after_trial)`

// copyPeriods replaces another database's periods with those that the first has for some customers.
func (l *Learner) copyPeriods(ctx context.Context, to pgx.Tx, customers []string) error {
	periods, err := fetch.Value[string](ctx, l.DB, "read billing periods", ofCustomersSQL, l.Lane, customers)
	if err == nil {
		_, err = to.Exec(ctx, replaceSQL, l.Lane, periods)
	}
	return err
}
