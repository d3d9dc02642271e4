package propose

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/billing/attach"
	"github.com/weir-relay/weir/internal/delivery/action"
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

// findKey returns the route to a customer from the key that has the rows' tenants. Without any evidence it takes the
// primary key of the customer's table, and found is false only if there is none.
func (p *Proposal) findKey(ctx context.Context, customer *column) (best route, found bool) {
	tenants := p.sampleTenants(ctx, p.Tenant)
	if routes := p.keysWith(ctx, tenants, customer, 0); len(routes) > 0 {
		return p.chooseKey(routes), true
	}
	if key := customer.table.key(); key != nil {
		return route{path: []*column{{refers: key}}, customer: customer}, true
	}
	return route{}, false
}

// keysWith returns the routes from the keys that have more than a number of some tenants, the likeliest first. It leaves
// out a key that has under half as many as the best, and one that only repeats another by referring to it.
func (p *Proposal) keysWith(ctx context.Context, tenants []string, customer *column, moreThan int) (found []route) {
	routes := p.catalog.routesFromKeys(ctx, customer, p.Tenant)
	matches := p.catalog.countMatches(ctx, routes, tenants)
	slices.SortStableFunc(routes, func(a, b route) int { return cmp.Compare(matches[b.key()], matches[a.key()]) })
	for _, r := range routes {
		repeats := func(other route) bool { return other.key().refers == r.key() || r.key().refers == other.key() }
		n := matches[r.key()]
		if n > moreThan && 2*n >= matches[routes[0].key()] && !slices.ContainsFunc(found, repeats) {
			found = append(found, r)
		}
	}
	return found
}

// chooseKey goes by the names if several keys have the tenants, as small numbers do by chance. If the names don't
// tell, it asks.
func (p *Proposal) chooseKey(routes []route) route {
	if len(routes) == 1 {
		return routes[0]
	}
	named := slices.DeleteFunc(slices.Clone(routes), func(r route) bool { return !r.key().isMeantBy(p.Tenant) })
	if len(named) > 0 {
		routes = named
	}
	question := "Several columns have the values of " + p.Tenant + ". Which does it refer to?"
	chosen := p.choose("tenant", question, routes, func(r route) Option {
		return option(Answers{TenantIn: r.key().fullName()}, "the "+r.key().Name+" of its "+singular(r.key().table.noun()))
	})
	p.TenantIn = chosen.key().fullName()
	return chosen
}

// isMeantBy reports whether the name of a tenant's column points to a key, as member_ext does to ext. Since any kind of
// key may end in _id, only member_id points to members.id.
func (c *column) isMeantBy(tenantName string) bool {
	name := words(tenantName)
	if c.words == "id" {
		return name == singular(c.table.noun())+"_id"
	}
	return name == c.words || strings.HasSuffix(name, "_"+c.words)
}

func (c *column) fullName() string { return unquoted(c.table.SQL) + "." + c.Name }

// joinByGivenKey joins by the column that --tenant-in names.
func (p *Proposal) joinByGivenKey(ctx context.Context) error {
	if p.Tenant == "" || p.Customer == "" {
		return action.Inputf("--tenant-in needs --tenant and --customer")
	}
	dot := strings.LastIndex(p.TenantIn, ".")
	key := p.catalog.table(p.TenantIn[:max(dot, 0)]).column(p.TenantIn[dot+1:])
	r := route{path: []*column{{refers: key}}, customer: p.catalog.customerColumn(p.Customer)}
	if key == nil || !p.catalog.join(ctx, &r) {
		return action.Inputf("--tenant-in: write TABLE.COLUMN, with a column of the table that --customer names, " +
			"or a unique column of a table that is linked to that table")
	}
	p.joinBy(r)
	return nil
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
		return c.Unique || c.isMeantBy(tenantName) || c.words == "id" || strings.HasSuffix(c.words, "_id") && c.refers == nil ||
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
	if better := p.keysWith(ctx, tenants, r.customer, known); len(better) > 0 {
		return p.chooseKey(better)
	}
	return r
}

// joinBy makes the query that says who pays from a route.
func (p *Proposal) joinBy(r route) {
	p.payerTables = slices.Compact([]*table{r.key().table, r.customer.table})
	p.viewSQL = r.viewSQL()
	p.TenantKey = r.key().fullName()
}
