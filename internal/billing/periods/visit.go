package periods

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// With Schedules, all that is known of a customer is one history, whose subscription is the customer's name. It has a span
// without an item or a meter, which gives no edge: it ends when the customer has to be asked about again.

const (
	visitsAtOnce   = 200 // in a round; the next one follows at once
	failuresAtOnce = 3   // after so many, the cause is hardly one customer's
	// If up to paceBudget requests are left, one customer has its turn every roundsPerTurn rounds. More make it faster.
	paceBudget    = 8000
	roundsPerTurn = 3
	// idleFor is the longest wait for a customer to get a subscription.
	idleFor = 7 * 24 * time.Hour
	// A customer without a subscription is asked about every usingFor while its tenant has usage. Visits that aren't
	// urgent are limited, in a round, to one for each spareShare of the requests that are left.
	usingFor   = 6 * time.Hour
	spareShare = 20_000
	// heldAtOnce is how many customers with held usage a round asks about out of turn, so that it notices the fix.
	heldAtOnce = 2
	// edgesFor is how far back edges.sql derives edges.
	edgesFor = 35 * 24 * time.Hour
)

// visited is when a customer was last asked about.
type visited struct {
	Customer string
	At, Due  time.Time
}

const visitedSQL = `
SELECT subscription, max(seen_at), max(ends) FILTER (WHERE item = '')
  FROM weir.periods
 WHERE exporter = $1
 GROUP BY 1
HAVING bool_or(item = '')`

// visit brings weir.periods up to date for the customers who are due.
func (r *round) visit(ctx context.Context) error {
	due, err := r.due(ctx)
	if err != nil {
		return err
	}
	err = r.ask(ctx, due[:min(len(due), visitsAtOnce)])
	if !errors.Is(err, ErrDenied) && !errors.Is(err, errSpent) {
		r.state.Followed = r.now
		r.state.Listed = r.now
	}
	r.again = len(due) > visitsAtOnce && err == nil
	return err
}

// ask reads and stores the periods of some customers.
func (r *round) ask(ctx context.Context, customers []string) (err error) {
	failures := 0
	for _, customer := range customers {
		items, failed := r.Schedules.Periods(ctx, customer, r.now.Add(-edgesFor), r.now, func() error { return r.spend(ctx) })
		if errors.Is(failed, ErrDenied) || errors.Is(failed, errSpent) {
			return failed
		}
		unsaved := r.update(ctx, []string{customer}, func(_ string, h *history) bool {
			if failed != nil {
				h.postpone(customer, r.now)
			} else {
				h.schedule(customer, items, r.now, r.Interval)
			}
			return true
		})
		if unsaved != nil {
			return unsaved
		}
		if failed != nil {
			err = cmp.Or(err, fmt.Errorf("customer %s: %w", customer, failed))
			if failures++; failures == failuresAtOnce {
				break
			}
		}
	}
	return err
}

// due returns the customers to ask about: the new ones, and then those who have waited longest.
func (r *round) due(ctx context.Context) ([]string, error) {
	customers, news, err := r.allCustomers(ctx)
	if err != nil {
		return nil, err
	}
	known, err := fetch.Structs[visited](ctx, r.DB, "read billing periods", visitedSQL, r.Lane)
	turn := time.Duration(roundsPerTurn*len(customers)) * r.Interval / time.Duration(max(1, r.left/paceBudget))
	slices.SortFunc(known, func(a, b visited) int { return a.At.Compare(b.At) })
	spare := r.left / spareShare
	overlaps := byCustomer(r.state.Overlaps)
	held := 0
	for _, v := range known {
		if _, wanted := customers[v.Customer]; !wanted {
			continue
		}
		customers[v.Customer] = v.At
		age := r.now.Sub(v.At)
		switch n := news[v.Customer]; {
		case !v.Due.After(r.now), age >= max(turn, time.Second), !n.Changed.Before(v.At):
		case overlaps[v.Customer].Holds && held < heldAtOnce:
			held++
		case n.Using && age >= usingFor && spare > 0:
			spare--
		default:
			delete(customers, v.Customer)
		}
	}
	return slices.SortedFunc(maps.Keys(customers), func(a, b string) int { return cmp.Or(customers[a].Compare(customers[b]), cmp.Compare(a, b)) }), err
}

// askedSQL is customersSQL without the tenants that are known not to be customers themselves.
const askedSQL = `
SELECT name
  FROM (` + customersSQL + `) c (name)
 WHERE NOT EXISTS (SELECT FROM weir.customers WHERE (tenant_key, exporter) = (name, $1) OFFSET 0)
    OR EXISTS (SELECT FROM (SELECT customer, exporter FROM weir.customers
                             UNION ALL
                            SELECT customer, exporter FROM weir.payers) n
                WHERE hashtext(customer) = hashtext(name) AND (customer, exporter) = (name, $1)
               OFFSET 0)`

// hint is a sign that a customer's subscription may have begun or ended.
type hint struct {
	Customer string
	Changed  time.Time // when the application last said something new about one of its tenants
	Using    bool      // such a tenant has recent usage that is free only for lack of a subscription
}

const hintsSQL = `
SELECT customer, max(changed), bool_or(noted_at = changed AND paying IS NULL AND tenant_key IN (
       SELECT tenant_key FROM weir.windows
        WHERE next_at IS NULL AND to_at > now() - interval '1 day' AND last_at > now() - interval '1 day'
          AND free IS NOT NULL))
  FROM (SELECT *, max(noted_at) OVER (PARTITION BY tenant_key) AS changed FROM weir.payers WHERE ` + namedSQL + `) y
 WHERE customer IS NOT NULL
 GROUP BY 1`

// allCustomers returns the customers of all databases' tenants. If one of the others fails, its customers wait, and giveAll
// reports it.
func (r *round) allCustomers(ctx context.Context) (map[string]time.Time, map[string]hint, error) {
	all := map[string]time.Time{}
	news := map[string]hint{}
	add := func(db DB) error {
		return pgx.BeginTxFunc(ctx, db, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, plannerSQL); err != nil {
				return err
			}
			customers, err := fetch.Values[string](ctx, tx, "read the tenants' customers", askedSQL, r.Lane, r.ownCustomers())
			if err != nil {
				return err
			}
			hints, err := fetch.Structs[hint](ctx, tx, "read who pays", hintsSQL, r.Lane)
			if err != nil {
				return err
			}
			for _, h := range hints {
				if h.Changed.After(news[h.Customer].Changed) {
					news[h.Customer] = h
				}
			}
			for _, name := range customers {
				all[name] = time.Time{}
			}
			return nil
		})
	}
	for _, d := range r.Databases[min(1, len(r.Databases)):] {
		if d.check(ctx) == nil {
			_ = add(d.DB)
		}
	}
	return all, news, add(r.DB)
}

// schedule replaces a customer's spans. It is due again when a period ends. One without a period is due soon, and then ever later.
func (h *history) schedule(customer string, items []Item, now time.Time, interval time.Duration) {
	wait := span{Customer: customer, Begins: now, Added: now}
	var spans []span
	for _, it := range items {
		spans = append(spans, span{Item: it.ID, Begins: it.Begins, Ends: it.Ends, Customer: customer, Meter: it.Meter, Added: it.Added})
		if it.Invoiced {
			spans[len(spans)-1].Fate = invoiced
		}
		if it.Ends.After(now) {
			wait.Ends = ledger.Earlier(cmp.Or(wait.Ends, it.Ends), it.Ends)
		}
	}
	if wait.Ends.IsZero() {
		i := slices.IndexFunc(h.spans, func(s span) bool { return s.Item == "" })
		if i >= 0 && !slices.ContainsFunc(h.spans, func(s span) bool { return s.Item != "" && s.Ends.After(h.seenAt) }) {
			wait.Begins = ledger.Earlier(h.spans[i].Begins, now)
		}
		wait.Ends = now.Add(min(max(now.Sub(wait.Begins), interval, time.Second), idleFor))
	}
	h.spans, h.seenAt = append(spans, wait), now
}

// postpone leaves a customer due, but after all others who are.
func (h *history) postpone(customer string, now time.Time) {
	h.spans = slices.DeleteFunc(h.spans, func(s span) bool { return s.Item == "" })
	h.spans, h.seenAt = append(h.spans, span{Customer: customer, Begins: now.Add(-time.Second), Ends: now, Added: now}), now
}
