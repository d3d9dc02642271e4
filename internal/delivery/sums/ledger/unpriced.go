package ledger

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
)

// A tenant's row may name a customer, and leave the rest to the subscriptions. If that customer has none, or one that has
// no price for a meter, the usage isn't sent, although nobody has said that it is free.

// Unpriced is such usage of one customer and meter.
type Unpriced struct {
	Customer, Meter, Tenant string // without a customer, it is that of all others together
	Amount                  decimal.Decimal
	Answer                  string // the entry of usage.unbilled.free that would make it free
}

// Plan is what the provider shows of a customer.
type Plan struct {
	Customer string    `json:"customer"`
	Since    time.Time `json:"since"`
	Deleted  bool      `json:"deleted,omitempty"`
	freeusage.Kind
}

// StopTakes is how long an application may go on serving a customer that it has deleted at the provider.
const StopTakes = 5 * time.Minute

// NamedCustomers is for how many customers a problem gives the amount, for each answer and meter.
const NamedCustomers = 5

// unpricedSQL takes a lane, and some plans. Usage raises nothing until it is an hour old, nor within an hour after a
// subscription or a price has begun or ended. Usage without a subscription counts from when its tenant got the customer.
// That of a deleted customer has only $3 after the end, and no further wait.
const unpricedSQL = `
SELECT s.n, m.meter, m.event, min(c.tenant_key), trim_scale(sum(w.amount))
  FROM ROWS FROM (jsonb_to_recordset($2::text::jsonb) AS (customer text, since timestamptz, unsubscribed boolean, deleted boolean))
       WITH ORDINALITY s (customer, since, unsubscribed, deleted, n),
       LATERAL (SELECT * FROM weir.customers c WHERE hashtext(c.customer) = hashtext(s.customer) OFFSET 0) c,
       LATERAL (SELECT DISTINCT ON (meter) meter, coalesce(payload ->> 'meter', meter) AS event FROM weir.meters
                 WHERE exporter = $1 AND c.exporter = $1 AND c.customer = s.customer AND c.paying IS NULL
                   AND (meter = ANY (c.meters)) IS NOT FALSE
                   AND (weir.payer(c.tenant_key, $1, meter, now())).standing = 'free'
                 ORDER BY meter, valid_from DESC) m,
       LATERAL (SELECT greatest(s.since, upper((y.subscribed ->> m.meter)::tstzmultirange),
                                CASE WHEN s.unsubscribed THEN y.since END) AS since
                  FROM weir.payers y
                 WHERE (y.tenant_key, y.exporter) = (c.tenant_key, $1)
                 ORDER BY y.noted_at DESC
                 LIMIT 1) y,
       LATERAL (SELECT CASE WHEN min(aggregate) IN ('last', 'max') THEN max(free) ELSE sum(free) END AS amount
                  FROM (SELECT * FROM weir.windows w WHERE w.tenant_key = c.tenant_key AND w.free IS NOT NULL OFFSET 0) w
                 WHERE w.meter = m.meter AND w.last_at >= y.since
                   AND (w.rows > 0 OR w.aggregate = 'time_weighted') -- not only a repeated level
                HAVING bool_or(w.free > 0 AND w.last_at > y.since + interval '1 hour'
                               AND greatest(coalesce(w.first_at, w.from_at), y.since + interval '1 hour')
                                   < now() - interval '1 hour'
                               OR w.free > 0 AND s.deleted AND w.last_at > y.since + $3::interval)) w
 WHERE w.amount > 0
 GROUP BY 1, 2, 3
 ORDER BY 5 DESC, 1, 2`

// unpricedOf returns the usage of some plans that the answers don't cover, the largest amounts first.
func (p Part) unpricedOf(ctx context.Context, plans []Plan, answers freeusage.Answers) (all []Unpriced, _ error) {
	if len(plans) == 0 {
		return nil, nil
	}
	text, err := json.Marshal(plans)
	if err != nil {
		return nil, err
	}
	var n int
	var event string
	var u Unpriced
	rows := fetch.Rows(ctx, p.DB, "look for usage without a price", unpricedSQL, p.Lane, string(text), StopTakes)
	err = rows.Each([]any{&n, &u.Meter, &event, &u.Tenant, &u.Amount}, func() error {
		if plan := plans[n-1]; !answers.Cover(plan.Kind, event) {
			u.Customer = plan.Customer
			u.Answer = plan.Answer(event)
			all = append(all, u)
		}
		return nil
	})
	return all, err
}

// unpricedNote has the customers with the most such usage, which is read anew each time, and the totals of the others.
type unpricedNote struct {
	Plans   []Plan            `json:"plans"`
	Answers freeusage.Answers `json:"answers"`
	Others  []Unpriced        `json:"others"`
}

const unpricedKind = "no_price/"

// NoteUnpriced looks for such usage among some customers. planOf returns false for one whose usage is free, as in a
// trial. Unless they are all customers, they are added to those who are noted.
func (p Part) NoteUnpriced(ctx context.Context, customers []string, all bool, planOf func(customer string) (Plan, bool),
	answers freeusage.Answers,
) error {
	var before unpricedNote
	if !all {
		if err := audit.Recall(ctx, p.DB, unpricedKind+p.Lane, &before); err != nil {
			return err
		}
	}
	customers = slices.Clone(customers)
	for _, plan := range before.Plans {
		customers = append(customers, plan.Customer)
	}
	var plans []Plan
	for _, customer := range Names(customers) {
		if plan, charges := planOf(customer); charges && !answers.Cover(plan.Kind, "") {
			plans = append(plans, plan)
		}
	}
	found, err := p.unpricedOf(ctx, plans, answers)
	if err != nil {
		return err
	}
	named := largest(found)
	note := unpricedNote{Answers: answers, Others: before.Others}
	note.Plans = slices.DeleteFunc(plans, func(plan Plan) bool { return !named[plan.Customer] })
	if all || before.Others == nil {
		note.Others = addUp(slices.DeleteFunc(found, func(u Unpriced) bool { return named[u.Customer] }))
	}
	return audit.Remember(ctx, p.DB, unpricedKind+p.Lane, note)
}

// largest returns the first customers of each answer and meter.
func largest(found []Unpriced) map[string]bool {
	named := map[string]bool{}
	counts := map[[2]string]int{}
	for _, u := range found {
		key := [2]string{u.Answer, u.Meter}
		counts[key]++
		named[u.Customer] = named[u.Customer] || counts[key] <= NamedCustomers
	}
	return named
}

// addUp returns the total of each answer and meter.
func addUp(found []Unpriced) (totals []Unpriced) {
	for _, u := range found {
		i := slices.IndexFunc(totals, func(t Unpriced) bool { return t.Answer == u.Answer && t.Meter == u.Meter })
		if i < 0 {
			i = len(totals)
			totals = append(totals, Unpriced{Answer: u.Answer, Meter: u.Meter})
		}
		totals[i].Amount = totals[i].Amount.Add(u.Amount)
	}
	return totals
}

// Unpriced returns what the noted customers still have no price for, and what the others had.
func (p Part) Unpriced(ctx context.Context) ([]Unpriced, error) {
	var note unpricedNote
	if err := audit.Recall(ctx, p.DB, unpricedKind+p.Lane, &note); err != nil {
		return nil, err
	}
	found, err := p.unpricedOf(ctx, note.Plans, note.Answers)
	return append(found, note.Others...), err
}

const (
	undeclaredSQL = `
SELECT customer FROM weir.customers WHERE exporter = $1 AND hashtext(customer) IS NOT NULL AND paying IS NULL`
	undeclaredSinceSQL = `
SELECT customer FROM weir.payers
 WHERE hashtext(exporter) = hashtext($1) AND noted_at >= $2 AND exporter || '' = $1 AND customer IS NOT NULL AND paying IS NULL`
)

// Undeclared returns the customers of the tenants that have no value of paying. Unless since is zero, it returns only
// those whose rows have changed since then.
func (p Part) Undeclared(ctx context.Context, since time.Time) ([]string, error) {
	if since.IsZero() {
		return fetch.Values[string](ctx, p.DB, "read who pays", undeclaredSQL, p.Lane)
	}
	return fetch.Values[string](ctx, p.DB, "read who pays", undeclaredSinceSQL, p.Lane, since)
}
