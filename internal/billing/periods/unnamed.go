package periods

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file finds the payers that the application has forgotten, whose usage would pass for free.

// Unnamed is a customer that has a subscription for one of the lane's meters, and that no tenant names.
type Unnamed struct {
	Customer string    `json:"customer"`
	Aliases  []string  `json:"aliases,omitempty"`
	Meter    string    `json:"meter"`
	Since    time.Time `json:"since"` // it has been so
	// Ended is when the subscription did, if that was before any round found it. It is nil for a running one.
	Ended *time.Time `json:"ended,omitempty"`
}

// Directory is implemented by Schedules that can list the provider's customers.
type Directory interface {
	// Customers returns the names of each customer: its id, and then its aliases. It calls spend before each request.
	Customers(ctx context.Context, spend func() error) ([][]string, error)
}

const (
	maxUnnamed = 20
	// A Directory is listed every searchEvery intervals for each searchSize of its customers.
	searchEvery = 24
	searchSize  = 500
)

// namesSQL returns until when each customer was named, and whether its tenant has become free then.
// A tenant without a row names itself if $2 allows that.
const namesSQL = tenantsSQL + `
SELECT customer, NULL::timestamptz, false, false FROM weir.customers WHERE exporter = $1 AND hashtext(customer) IS NOT NULL
 UNION ALL
SELECT *, false
  FROM (SELECT customer, lead(noted_at) OVER w AS until, lead(listed AND customer IS NULL) OVER w
          FROM weir.payers
         WHERE ` + namedSQL + `
        WINDOW w AS (PARTITION BY tenant_key ORDER BY noted_at)) y
 WHERE customer IS NOT NULL AND until IS NOT NULL
 UNION ALL
SELECT tenant_key, NULL, false, true
  FROM tenants t
 WHERE NOT EXISTS (SELECT FROM weir.payers y WHERE y.tenant_key = t.tenant_key AND y.exporter = $1)
   AND NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = t.tenant_key AND c.exporter = $1)`

// naming is what the tenants say about a customer.
type naming struct {
	Customer string
	Until    *time.Time // nil: a tenant names it now
	Freed    bool       // its last tenant is still there, and free
	Itself   bool       // the tenant has no row, and is its own customer
}

// namings has the latest naming of each customer.
type namings map[string]naming

func (all namings) add(n naming) {
	if known, has := all[n.Customer]; !has || known.Until != nil && (n.Until == nil || n.Until.After(*known.Until)) {
		all[n.Customer] = n
	}
}

// of returns the latest naming of a customer with several names.
func (all namings) of(names ...string) (naming, bool) {
	one := namings{}
	for _, name := range names {
		if n, has := all[name]; has {
			n.Customer = ""
			one.add(n)
		}
	}
	n, has := one[""]
	return n, has
}

// namings reads all databases. It returns nil if the lane has opted in in none.
func (r *round) namings(ctx context.Context) (namings, error) {
	databases := r.allDatabases()
	var err error
	opted := false
	soon, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	for i := 0; i < len(databases) && !opted && err == nil; i++ {
		opted, err = fetch.Value[bool](soon, databases[i], "read who pays",
			`SELECT EXISTS (SELECT FROM weir.payers WHERE exporter = $1 AND plain IS NULL)`, r.Lane)
	}
	if !opted {
		return nil, err
	}
	all := namings{}
	for i, db := range databases {
		if i > 0 {
			if err := r.Databases[i].check(ctx); err != nil {
				return nil, err
			}
		}
		found, err := fetch.Structs[naming](ctx, db, "read who pays", namesSQL, r.Lane, r.ownCustomers())
		if err != nil {
			return nil, err
		}
		for _, n := range found {
			all.add(n)
		}
	}
	return all, nil
}

// subscriber is a customer's subscription for a meter of the provider.
type subscriber struct {
	Customer, Meter string
	Added           time.Time
	Begins          time.Time  // its current period; for one that has ended, the same as Added
	Ended           *time.Time // nil while it runs
	Subscription    string     // its id, once it has ended
}

// subscribersSQL returns the running subscriptions, and then those that have ended lately. It leaves out the ended ones
// that began before the application said who pays.
const subscribersSQL = `
(SELECT customer, meter, min(added), max(begins), NULL::timestamptz, ''
   FROM weir.periods
  WHERE exporter = $1 AND item <> '' AND begins <= now() AND now() < ends
  GROUP BY 1, 2
  ORDER BY 3, 1, 2)
 UNION ALL
(SELECT customer, meter, min(added), min(added), max(ends), subscription
   FROM weir.periods
  WHERE exporter = $1 AND item <> ''
  GROUP BY 1, 2, subscription
 HAVING max(ends) BETWEEN now() - interval '35 days' AND now()
    AND min(added) > (SELECT min(noted_at) FROM weir.payers WHERE hashtext(exporter) = hashtext($1) AND exporter = $1)
  ORDER BY 3, 1, 2)`

// findUnnamed sets State.Unnamed. That stays as it is while a database can't be read, which giveAll reports.
func (r *round) findUnnamed(ctx context.Context) error {
	if r.state.Behind != nil {
		return nil
	}
	named, unread := r.namings(ctx)
	if named == nil {
		if unread == nil {
			r.state.Unnamed = nil
			r.state.Searched = r.now
		}
		return nil
	}
	strangers, err := r.strangers(ctx, named)
	if err != nil {
		return err
	}
	subscribers, err := fetch.Structs[subscriber](ctx, r.DB, "read billing periods", subscribersSQL, r.Lane)
	if err != nil {
		return err
	}
	// Where tenants are their own customers, a subscriber without usage is nothing unusual.
	own := slices.ContainsFunc(slices.Collect(maps.Values(named)), func(n naming) bool { return n.Itself })
	meters := map[string]string{}
	for _, m := range r.Meters {
		if id := r.meters[m.Event]; m.NeedsCustomer || !own {
			meters[id] = max(meters[id], m.Name)
		}
	}
	r.state.noteCancelled(subscribers)
	r.state.forgetTrials(subscribers)
	var unnamed []Unnamed
	found := map[string]bool{}
	for _, p := range subscribers {
		if p.Ended != nil && slices.Contains(r.state.Cancelled, p.Customer) {
			continue
		}
		u, suspect := strangers[p.Customer]
		if r.Schedules == nil {
			u = Unnamed{Customer: p.Customer, Since: p.Added}
			suspect = true
		}
		u.Meter = meters[p.Meter]
		u.Ended = p.Ended
		if !suspect || u.Meter == "" || found[u.Customer] || len(found) >= maxUnnamed || named.excuse(&u, p.Begins) {
			continue
		}
		if p.Ended != nil {
			owed, err := r.mayBeOwed(ctx, p)
			if err != nil {
				return err
			}
			if !owed {
				continue
			}
		}
		found[u.Customer] = true
		unnamed = append(unnamed, u)
	}
	r.state.Unnamed = unnamed
	r.state.Searched = r.now
	return nil
}

// noteCancelled updates s.Cancelled, while s.Unnamed is still that of the search before.
func (s *State) noteCancelled(subscribers []subscriber) {
	for _, u := range s.Unnamed {
		if u.Ended == nil && !slices.Contains(s.Cancelled, u.Customer) {
			s.Cancelled = append(s.Cancelled, u.Customer)
		}
	}
	s.Cancelled = slices.DeleteFunc(s.Cancelled, func(customer string) bool {
		return !slices.ContainsFunc(subscribers, func(p subscriber) bool { return p.Customer == customer && p.Ended != nil })
	})
}

// excuse reports whether a tenant names the customer, or has left it a period to run out. It also corrects u.Since.
func (all namings) excuse(u *Unnamed, begins time.Time) bool {
	n, has := all.of(append([]string{u.Customer}, u.Aliases...)...)
	if !has || n.Until == nil {
		return has
	}
	if u.Ended != nil { // a tenant usually becomes free when it cancels
		return n.Until.After(begins)
	}
	u.Since = ledger.Later(u.Since, *n.Until)
	return !n.Freed && n.Until.After(begins)
}

// strangers returns the customers of a Directory that may be unnamed, by their ids. Now and then it lists all, and
// visits those that no tenant names.
func (r *round) strangers(ctx context.Context, named namings) (map[string]Unnamed, error) {
	directory, can := r.Schedules.(Directory)
	if !can {
		return nil, nil
	}
	known := map[string]Unnamed{}
	for _, u := range r.state.Unnamed {
		known[u.Customer] = u
	}
	if r.now.Before(r.state.SearchAt) {
		return known, nil
	}
	r.state.SearchAt = r.now.Add(searchEvery * r.Interval) // also if it fails
	customers, err := directory.Customers(ctx, func() error { return r.spend(ctx) })
	if err != nil {
		return nil, err
	}
	r.state.SearchAt = r.now.Add(searchEvery * r.Interval * time.Duration(1+len(customers)/searchSize))
	visits, err := fetch.Structs[visited](ctx, r.DB, "read billing periods", visitedSQL, r.Lane)
	if err != nil {
		return nil, err
	}
	due := map[string]time.Time{}
	for _, v := range visits {
		due[v.Customer] = v.Due
	}
	strangers := map[string]Unnamed{}
	var ask []string
	for _, names := range customers {
		if n, has := named.of(names...); has && n.Until == nil {
			continue
		}
		id := names[0]
		u, reported := known[id]
		strangers[id] = Unnamed{Customer: id, Aliases: names[1:], Since: cmp.Or(u.Since, r.now)}
		if reported || !due[id].After(r.now) || due[id].Sub(r.now) > idleFor {
			ask = append(ask, id)
		}
	}
	slices.SortFunc(ask, func(a, b string) int { return due[a].Compare(due[b]) })
	ask = ask[:min(len(ask), visitsAtOnce, searchEvery*r.left/spareShare)]
	maps.DeleteFunc(strangers, func(id string, _ Unnamed) bool { // only fresh periods raise an alarm
		_, reported := known[id]
		return !reported && !slices.Contains(ask, id)
	})
	return strangers, r.ask(ctx, ask)
}
