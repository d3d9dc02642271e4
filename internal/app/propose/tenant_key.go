package propose

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/usage/attach"
)

// This file finds the column that a row's tenant refers to, where no foreign key says so. It needn't be the primary key:
// a row of usage may name its team by a slug, or by the id of a sign-in service.

// mostKeyTables limits the tables in which weir looks for the tenants.
const mostKeyTables = 10

// sampleTenants returns some of the tenants that SQL gives for the table's rows.
func (p *Proposal) sampleTenants(ctx context.Context, sql string) []string {
	if col := p.table.column(sql); col != nil {
		return p.catalog.sample(ctx, p.table, col.SQL)
	}
	qualified, err := attach.Qualify(ctx, p.catalog.db, p.TableSQL, sql)
	if err != nil { // Follow reports it
		return nil
	}
	return p.catalog.sample(ctx, p.table, qualified)
}

// findKey returns the route from the key that has the most of some tenants to a customer. Of keys that have equally
// many, it prefers one with the name of the tenant's column, and then the primary key of the customer's table. Without
// any evidence it returns that, and found is false only if there is none.
func (p *Proposal) findKey(ctx context.Context, tenants []string, customer *column) (best route, found bool) {
	routes := p.catalog.routesFromKeys(ctx, customer, p.Tenant)
	matches := p.catalog.countMatches(ctx, routes, tenants)
	var most int
	for _, r := range routes {
		if n := matches[r.key()]; n > most {
			best = r
			most = n
		}
	}
	if most > 0 {
		return best, true
	}
	if key := customer.table.key(); key != nil {
		return route{path: []*column{{refers: key}}, customer: customer}, true
	}
	return route{}, false
}

// routesFromKeys returns a route for each column that may name a tenant of a customer, the likeliest first. They are in
// the customer's own table, and in those that are linked to it.
func (c catalog) routesFromKeys(ctx context.Context, customer *column, tenantName string) (routes []route) {
	tables := []*table{customer.table}
	for _, t := range c.tables {
		if t != customer.table && t.hasTenants() && len(tables) < mostKeyTables {
			tables = append(tables, t)
		}
	}
	for _, t := range tables {
		for _, key := range t.Columns {
			r := route{path: []*column{{refers: key}}, customer: customer}
			if key.mayNameTenant(tenantName) && c.join(ctx, &r) {
				routes = append(routes, r)
			}
		}
	}
	likelihood := func(r route) int {
		switch key := r.key(); {
		case key.Name == tenantName && key.table == customer.table:
			return 3
		case key.refers != nil && key.table == customer.table && key.namesTenant() && !key.table.hasTenants():
			return 2 // as subscriptions.team_id, where subscriptions.id is no tenant
		case key.Primary:
			return 1
		}
		return 0
	}
	slices.SortStableFunc(routes, func(a, b route) int { return cmp.Compare(likelihood(b), likelihood(a)) })
	return routes
}

// mayNameTenant leaves out numbers such as seats, which could equal a tenant's id by chance.
func (c *column) mayNameTenant(tenantName string) bool {
	switch c.Kind {
	case "text", "uuid":
		return len(c.Labels) == 0
	case "number":
		return c.Unique || c.Name == tenantName || c.words == "id" || strings.HasSuffix(c.words, "_id") && c.refers == nil ||
			c.namesTenant() && !c.table.hasTenants()
	}
	return false
}

// countMatches returns how many of some tenants the key of each route has. A table that can't be read has none.
func (c catalog) countMatches(ctx context.Context, routes []route, tenants []string) map[*column]int {
	matches := map[*column]int{}
	if len(tenants) == 0 {
		return matches
	}
	keys := map[*table][]*column{}
	for _, r := range routes {
		keys[r.key().table] = append(keys[r.key().table], r.key())
	}
	for t, columns := range keys {
		var counters []string
		for _, key := range columns {
			counters = append(counters, fmt.Sprintf("count(DISTINCT %[1]s::text) FILTER (WHERE %[1]s::text = ANY ($1))", key.SQL))
		}
		var counts []int
		sql := "SELECT ARRAY[" + strings.Join(counters, ", ") + "] FROM " + t.SQL
		if err := c.query(ctx, query{sql: sql, args: []any{tenants}}, &counts); err != nil {
			continue
		}
		for i, key := range columns {
			matches[key] = counts[i]
		}
	}
	return matches
}

// tryLink checks a route whose only step rests on a column's name, as from org_id to organizations.id. If another key
// has more of the rows' tenants, it returns the route from that.
func (p *Proposal) tryLink(ctx context.Context, r route) route {
	start := r.start()
	if len(r.path) != 1 || start.Foreign[0] != "" || start.table == r.key().table {
		return r
	}
	tenants := p.catalog.sample(ctx, p.table, start.SQL)
	known := p.catalog.countMatches(ctx, []route{r}, tenants)[r.key()]
	if 2*known >= len(tenants) {
		return r
	}
	other, found := p.findKey(ctx, tenants, r.customer)
	if found && p.catalog.countMatches(ctx, []route{other}, tenants)[other.key()] > known {
		return other
	}
	return r
}

// joinBy makes the query that says who pays from a route.
func (p *Proposal) joinBy(r route) {
	p.viewSQL = r.viewSQL()
	p.TenantKey = unquoted(r.key().table.SQL) + "." + r.key().Name
}
