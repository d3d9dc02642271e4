package explain

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// recentSQL finds the customers of a tenant that only has items of its own. No index leads to them, so it looks at the newest.
// It has the columns of name.sql.
const recentSQL = `
SELECT array_agg(DISTINCT customer), count(*) > 0, false
  FROM ((SELECT tenant_key, payload ->> 'customer' AS customer FROM weir.outbox ORDER BY id DESC LIMIT 20000)
         UNION ALL
        (SELECT tenant_key, customer FROM weir.packs ORDER BY id DESC LIMIT 20000)) o
 WHERE tenant_key = $1 AND customer <> ''`

// find sets what the name is, its customers, and their invoice lines.
func (r *reader) find(ctx context.Context) error {
	name := r.Name
	var mu sync.Mutex
	var tenant, customer bool
	ask := func(step, sql string, name any) error {
		return r.sources.each(ctx, func(ctx context.Context, d *source) error {
			var customers []string
			var isTenant, isCustomer bool
			err := fetch.Rows(ctx, d.Pool, step, sql, name).One(&customers, &isTenant, &isCustomer)
			mu.Lock()
			defer mu.Unlock()
			r.Customers = ledger.Names(r.Customers, customers)
			tenant = tenant || isTenant
			customer = customer || isCustomer
			return err
		})
	}
	if err := ask("find the customer", metersSQL+nameSQL, []string{name}); err != nil {
		return err
	}
	if customer {
		r.Customers = append(r.Customers, name)
	}
	if tenant || customer {
		if r.Kind = "customer"; tenant && !slices.Equal(ledger.Names(r.Customers), []string{name}) {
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
	err := ask("find the tenant", recentSQL, name)
	if err == nil && !tenant {
		err = r.sources.readUnbilled(ctx)
		tenant = r.sources.hasUnbilled(name)
	}
	switch failed := r.sources.failures(); {
	case err != nil:
		return err
	case !tenant && failed != nil:
		return fmt.Errorf("%q isn't in the databases that could be read: %w", name, failed)
	case !tenant:
		return r.findByName(ctx)
	}
	r.Kind, r.Tenants = "tenant", []string{name}
	return r.readLines(ctx, linesOfCustomersSQL, r.Customers)
}

const (
	namesSQL  = `SELECT tenant_key, tenant_name FROM weir.customers WHERE tenant_key = ANY ($1) AND tenant_name <> ''`
	byNameSQL = `
SELECT tenant_key, tenant_name FROM weir.customers
 WHERE hashtext(lower(tenant_name)) = hashtext(lower($1)) AND lower(tenant_name) = lower($1) AND tenant_key <> $1
 LIMIT 20`
)

// named returns the names of some tenants, by their keys.
func (r *reader) named(ctx context.Context, sql string, which any) (map[string]string, error) {
	var mu sync.Mutex
	names := map[string]string{}
	return names, r.sources.each(ctx, func(ctx context.Context, d *source) error {
		var key, name string
		return fetch.Rows(ctx, d.Pool, "read the tenants' names", sql, which).Each([]any{&key, &name}, func() error {
			mu.Lock()
			defer mu.Unlock()
			names[key] = name
			return nil
		})
	})
}

// findByName is find for what people call a tenant.
func (r *reader) findByName(ctx context.Context) error {
	names, err := r.named(ctx, byNameSQL, r.Name)
	keys := slices.Sorted(maps.Keys(names))
	switch {
	case err != nil:
		return err
	case len(keys) == 0 || r.Name != r.q.Name:
		return fmt.Errorf("%w named %q", ErrNotFound, r.Name)
	case len(keys) > 1:
		return fmt.Errorf("%w: several tenants are named %q: give one of their keys instead, which are %q", ErrQuery, r.Name, keys)
	}
	r.Name = keys[0]
	return r.find(ctx)
}

// readLines reads the stored invoice lines. If one of several databases fails, the report goes on without them.
func (r *reader) readLines(ctx context.Context, sql string, which any) error {
	return r.sources.each(ctx, func(ctx context.Context, d *source) (err error) {
		if d == r.sources.all[0] {
			rows := fetch.Rows(ctx, d.Pool, "read invoice lines", sql, which, r.config.aliasedLanes())
			r.lines, err = fetch.Collect(rows, scanLine)
		}
		return err
	})
}
