package explain

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// recentSQL finds the customers of a tenant that only has items of its own. No index leads to them, so it looks at the newest.
const recentSQL = `
SELECT DISTINCT payload ->> 'customer'
  FROM (SELECT tenant_key, payload FROM weir.outbox ORDER BY id DESC LIMIT 20000) o
 WHERE tenant_key = $1 AND payload ->> 'customer' <> ''`

// find sets what the name is, its customers, and their invoice lines.
func (r *reader) find(ctx context.Context) error {
	name := r.q.Name
	var mu sync.Mutex
	var tenant, customer bool
	found := func(customers []string, isTenant, isCustomer bool) {
		mu.Lock()
		defer mu.Unlock()
		r.Customers, tenant, customer = append(r.Customers, customers...), tenant || isTenant, customer || isCustomer
	}
	err := r.sources.each(ctx, func(ctx context.Context, d *source) error {
		var customers []string
		var isTenant, isCustomer bool
		err := fetch.Rows(ctx, d.Pool, "find the customer", metersSQL+nameSQL, []string{name}).
			One(&customers, &isTenant, &isCustomer)
		found(customers, isTenant, isCustomer)
		return err
	})
	if err != nil {
		return err
	}
	if customer {
		r.Customers = append(r.Customers, name)
	}
	if tenant || customer {
		if r.Kind = "customer"; tenant && !slices.Equal(distinct(r.Customers), []string{name}) {
			r.Kind, r.Tenants = "tenant", []string{name}
		}
		return r.readLines(ctx, linesOfCustomersSQL, r.Customers)
	}
	if err := r.readLines(ctx, linesOfNameSQL, name); err != nil || len(r.lines) > 0 {
		r.Kind = "invoice"
		for _, l := range r.lines {
			if r.Customers = append(r.Customers, l.account.customer); l.account.customer == name || slices.Contains(l.Aliases, name) {
				r.Kind = "customer"
			}
		}
		return err
	}
	err = r.sources.each(ctx, func(ctx context.Context, d *source) error {
		customers, err := fetch.Values[string](ctx, d.Pool, "find the tenant", recentSQL, name)
		found(customers, len(customers) > 0, false)
		return err
	})
	switch failed := r.sources.failures(); {
	case err != nil:
		return err
	case !tenant && failed != nil:
		return fmt.Errorf("%q isn't in the databases that could be read: %w", name, failed)
	case !tenant:
		return fmt.Errorf("%w named %q", ErrNotFound, name)
	}
	r.Kind, r.Tenants = "tenant", []string{name}
	return r.readLines(ctx, linesOfCustomersSQL, r.Customers)
}

// readLines reads the stored invoice lines. If one of several databases fails, the report goes on without them.
func (r *reader) readLines(ctx context.Context, sql string, which any) error {
	return r.sources.each(ctx, func(ctx context.Context, d *source) (err error) {
		if d == r.sources.all[0] {
			r.lines, err = readLines(ctx, d.Pool, sql, which, r.config.aliasedLanes())
		}
		return err
	})
}

// distinct sorts names, and returns each once. It never returns nil.
func distinct(names []string) []string {
	names = append([]string{}, names...)
	slices.Sort(names)
	return slices.Compact(names)
}
