package propose

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// customerColumns returns the columns that may have the provider's id of a customer, each with how sure that is.
func (c catalog) customerColumns(ctx context.Context) map[*column]int {
	found := map[*column]int{}
	for _, t := range c.tables {
		name := t.noun()
		if t.hasTenants() {
			for _, col := range t.matching("json", anyName) {
				for _, field := range c.customerFields(ctx, col) {
					found[field] = 30
				}
			}
		}
		for _, col := range t.Columns {
			named := customerName.MatchString(words(col.Name))
			mirrored := col.Name == "id" && customerTable.MatchString(name)
			if col.Kind != "text" || !named && !mirrored && !maybeCustomer.MatchString(words(col.Name)) {
				continue
			}
			values := c.sample(ctx, t, col.SQL)
			switch {
			case slices.ContainsFunc(values, func(v string) bool { return strings.HasPrefix(v, "cus_") }):
				found[col] = 40
			case named:
				found[col] = 30
			case len(values) == 0 && col.namesCustomer():
				found[col] = 20
			default:
				continue
			}
			if ledgerTable.MatchString(name) || t.hasReports() { // its rows only repeat the id
				found[col] -= 15
			}
		}
	}
	return found
}

// customerFields returns the keys of a JSON column that name a customer, as stripe_customer_id or stripe.customerId do.
func (c catalog) customerFields(ctx context.Context, col *column) (found []*column) {
	keys := func(sql string) []string {
		const ofObjects = `jsonb_object_keys(jsonb_path_query_first((%s)::jsonb, 'strict $ ? (@.type() == "object")'))`
		return c.sample(ctx, col.table, fmt.Sprintf(ofObjects, sql))
	}
	for _, key := range keys(col.SQL) {
		if customerName.MatchString(words(key)) {
			found = append(found, col.field(key))
		} else if billingTable.MatchString(words(key)) {
			for _, inner := range keys(col.object(key).SQL) {
				if customerName.MatchString(words(key + "_" + inner)) {
					found = append(found, col.object(key).field(inner))
				}
			}
		}
	}
	return found
}

// hasTenants reports whether a table's rows are teams, users or the like, and not their sums as in usage_by_team.
func (t *table) hasTenants() bool {
	name := t.noun()
	return (groupName.MatchString(name) || personName.MatchString(name)) && !usageTable.MatchString(name)
}

func (c *column) namesTenant() bool {
	return groupName.MatchString(c.words) || personName.MatchString(c.words)
}

// tenantColumn returns the column whose name is likeliest to say whose row it is, or nil.
func (t *table) tenantColumn() *column { return t.find("", groupName, personName, holderName) }

// linkOutsideTenants handles tenants that have no table, as where a sign-in service keeps them. A user_id that refers
// to nothing is taken to refer to the user_id that stands beside a customer.
func (c catalog) linkOutsideTenants(customers map[*column]int) {
	beside := map[string]*column{} // the surest customer for each name of a tenant's column
	for _, customer := range slices.SortedFunc(maps.Keys(customers), func(a, b *column) int {
		return cmp.Or(customers[a]-customers[b], cmp.Compare(b.table.SQL, a.table.SQL))
	}) {
		t := customer.table
		billing := billingTable.MatchString(t.noun()) || customerTable.MatchString(t.noun())
		for _, col := range t.Columns {
			polymorphic := t.column(strings.TrimSuffix(col.Name, "_id")+"_type") != nil
			if col.refers != nil || !col.namesTenant() || customers[col] > 0 || polymorphic {
				continue
			}
			if billing || col.Unique {
				beside[col.Name] = customer
			}
		}
	}
	for _, t := range c.tables {
		for _, col := range t.Columns {
			if customer := beside[col.Name]; customer != nil && customer.table != t && col.refers == nil {
				if key := customer.table.column(col.Name); key.Kind == col.Kind {
					col.refers = key
				}
			}
		}
	}
}

// customerColumn returns the text that --customer names, or nil.
func (c catalog) customerColumn(flag string) *column {
	name, key, inJSON := strings.Cut(flag, "->>")
	name, outer, nested := strings.Cut(name, "->")
	dot := strings.LastIndex(name, ".")
	switch col := c.table(name[:max(dot, 0)]).column(strings.TrimSpace(name[dot+1:])); {
	case col == nil || inJSON != strings.HasPrefix(col.Kind, "json") || nested && !inJSON:
		return nil
	case nested:
		return col.object(strings.Trim(outer, "' ")).field(strings.Trim(key, "' "))
	case inJSON:
		return col.field(strings.Trim(key, "' "))
	case col.Kind != "text":
		return &column{Name: col.Name, SQL: col.SQL + "::text", table: col.table}
	default:
		return col
	}
}

// field returns a key of a JSON column as a column.
func (c *column) field(key string) *column {
	path := "->>" + literal(key)
	return &column{Name: c.Name + path, SQL: c.SQL + path, table: c.table}
}

// object is like field for a key whose value is JSON again.
func (c *column) object(key string) *column {
	path := "->" + literal(key)
	return &column{Name: c.Name + path, SQL: c.SQL + path, table: c.table}
}

// namesCustomer reports whether a column is a customer's id by its name and its table's together.
func (c *column) namesCustomer() bool {
	table := c.table.noun()
	switch words(c.Name) {
	case "stripe_id", "metronome_id", "processor_id":
		return groupName.MatchString(table) || personName.MatchString(table)
	case "id":
		return strings.Contains(table, "stripe")
	case "customer_id", "customer":
		return c.refers == nil && (billingTable.MatchString(table) || c.table.find("text", billingTable) != nil)
	}
	return false
}

// route leads from a row of usage to its tenant, and from there to the customer.
type route struct {
	path     []*column // each refers to the table of the next, and the last one to the tenant
	link     *column   // joins the tenant's table and the customer's; nil if they are the same
	owners   string    // the owner_type of the customers whose link is an owner_id without a foreign key
	customer *column
	score    int
}

const maxJoins = 3

// route returns the likeliest route that begins with one of the columns. Its customer is nil if there is none.
func (c catalog) route(ctx context.Context, from []*column, customers map[*column]int) (best route) {
	var paths [][]*column
	for _, col := range from {
		if sure, ok := customers[col]; ok {
			// Free tenants have no customer, so a tenant's own key is better.
			if col.table.hasTenants() || col.mostlyNull() {
				sure -= 10
			}
			if sure > best.score {
				best = route{customer: col, score: sure}
			}
		}
		if col.Primary && col.refers == nil && col.table.hasTenants() { // the counter is in the tenant's row
			own := *col
			own.refers = col
			col = &own
		}
		paths = append(paths, []*column{col})
	}
	for ; len(paths) > 0; paths = paths[1:] {
		path := paths[0]
		key := path[len(path)-1].refers
		if key == nil || isCircle(path) {
			continue
		}
		for customer, sure := range customers {
			r := route{path: path, customer: customer}
			if c.join(ctx, &r) {
				r.score = sure - r.doubt()
				if best.customer == nil || cmp.Or(r.score-best.score, cmp.Compare(best.flag(), r.flag())) > 0 {
					best = r
				}
			}
		}
		for _, next := range key.table.Columns {
			if next.refers != nil && key.Unique && len(path) < maxJoins {
				paths = append(paths, append(slices.Clip(path), next))
			}
		}
	}
	return best
}

// isCircle reports whether a path ends at another row of a table that it has passed.
func isCircle(path []*column) bool {
	key := path[len(path)-1].refers
	if len(path) == 1 && path[0].Primary {
		return false
	}
	return slices.ContainsFunc(path, func(c *column) bool { return c.table == key.table })
}

// start is the column of the table of usage with which a route begins.
func (r route) start() *column { return append(slices.Clip(r.path), r.customer)[0] }

// key is the column that names a tenant.
func (r route) key() *column { return r.path[len(r.path)-1].refers }

// flag is the value of --customer.
func (r route) flag() string { return unquoted(r.customer.table.SQL) + "." + r.customer.Name }

// join finds how the route's tenant leads to its customer, and reports whether it does.
func (c catalog) join(ctx context.Context, r *route) bool {
	tenants := r.key().table
	payers := r.customer.table
	if tenants == payers {
		return true
	}
	if !r.key().Unique {
		return false
	}
	name := payers.noun()
	billing := billingTable.MatchString(name) || customerTable.MatchString(name)
	r.link = first(tenants.Columns, func(c *column) bool { return billing && c.leadsTo(payers) })
	// A team's owner_id doesn't say that the team pays for its owner.
	r.link = cmp.Or(r.link, first(payers.Columns, func(c *column) bool {
		return c.leadsTo(tenants) && (billing || c.Unique)
	}))
	if kind := payers.column("owner_type"); r.link == nil && kind != nil { // a polymorphic association of Rails
		classes := c.sample(ctx, payers, kind.SQL)
		if len(classes) == 0 {
			classes = []string{"Account", "Organization", "Team", "User"}
		}
		for _, class := range classes {
			if words(class) == singular(tenants.noun()) {
				r.link = payers.column("owner_id")
				r.owners = class
			}
		}
	}
	return r.link != nil
}

func (c *column) leadsTo(t *table) bool {
	return c.refers != nil && c.refers.table == t && c.refers.Unique
}

// doubt grows with each join, and with each that a row may lack. A group is likelier to pay than its member.
func (r route) doubt() (doubt int) {
	for _, c := range r.path {
		doubt += 3
		if c.Nullable {
			doubt++
		}
		if c == r.path[0] && c.mostlyNull() {
			doubt += 10
		}
	}
	if r.link != nil {
		doubt++
		if ledgerTable.MatchString(r.key().table.noun()) { // an invoice or a payment method is no tenant
			doubt += 15
		}
		// A tenant that has many customers is likely to bill them itself.
		if r.link.table == r.customer.table && !r.link.Unique && !billingTable.MatchString(r.link.table.noun()) {
			doubt += 15
		}
	}
	if actorName.MatchString(r.path[0].words) {
		doubt += 2
	}
	if personName.MatchString(r.key().table.noun()) {
		doubt += 5
	}
	return doubt
}

// tenantSQL returns the tenant of a row of usage.
func (r route) tenantSQL() string {
	switch len(r.path) {
	case 0:
		return r.customer.SQL
	case 1:
		return r.path[0].SQL
	}
	sql := r.path[0].table.SQL + "." + r.path[0].SQL
	for i, c := range r.path[1:] {
		sql = fmt.Sprintf("(SELECT %s FROM %s WHERE %s = %s)", c.SQL, c.table.SQL, r.path[i].refers.SQL, sql)
	}
	return sql
}

// viewSQL returns a query with one row for each tenant. One that is marked as deleted no longer pays.
func (r route) viewSQL() string {
	key := r.key()
	if !key.Unique { // the tenants have no table, and this one has their subscriptions
		const view = "SELECT DISTINCT ON (1) t.%[1]s AS tenant_key,\n       %[2]s AS customer\n  FROM %[3]s t\n" +
			" WHERE t.%[1]s IS NOT NULL\n ORDER BY 1, %[2]s IS NULL, t.%[4]s DESC NULLS LAST, 2"
		latest := cmp.Or(key.table.find("timestamp", latestName), key.table.key(), r.customer)
		return fmt.Sprintf(view, key.SQL, r.customerSQL(), key.table.SQL, latest.SQL)
	}
	more := ""
	if removed := key.table.find("timestamp", removedName); removed != nil {
		more = ",\n       CASE WHEN t." + removed.SQL + " IS NOT NULL THEN false END AS paying"
	}
	if key.table.column("name") != nil && !personName.MatchString(key.table.noun()) {
		more += ",\n       t.name"
	}
	from := key.table.SQL + " t"
	if key.Nullable {
		from += "\n WHERE t." + key.SQL + " IS NOT NULL"
	}
	const view = "SELECT t.%s AS tenant_key,\n       %s AS customer%s\n  FROM %s"
	return fmt.Sprintf(view, key.SQL, r.customerSQL(), more, from)
}

// customerSQL returns the customer of the tenant t. Django stores an empty text for none.
func (r route) customerSQL() string {
	key := r.key()
	if r.link == nil {
		return "nullif(t." + r.customer.SQL + ", '')"
	}
	payers := r.customer.table
	var where string
	switch {
	case r.owners != "":
		where = "c.owner_type = " + literal(r.owners) + " AND c.owner_id = t." + key.SQL
	case r.link.table == payers:
		where = "c." + r.link.SQL + " = t." + r.link.refers.SQL
	default:
		where = "c." + r.link.refers.SQL + " = t." + r.link.SQL
	}
	where += " AND c." + r.customer.SQL + " <> ''"
	if r.owners != "" && payers.column("processor") != nil { // the gem Pay also has customers of other providers
		where += " AND c.processor = 'stripe'"
	}
	if removed := payers.find("timestamp", removedName); removed != nil {
		where += " AND c." + removed.SQL + " IS NULL"
	}
	if r.link.table == payers && !r.link.Unique {
		latest := cmp.Or(payers.find("timestamp", latestName), payers.key(), r.customer)
		where += "\n         ORDER BY c." + latest.SQL + " DESC NULLS LAST, 1 LIMIT 1"
	}
	return fmt.Sprintf("(SELECT c.%s FROM %s c\n         WHERE %s)", r.customer.SQL, payers.SQL, where)
}
