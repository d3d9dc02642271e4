package doctor

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/migrations"
)

// privileges checks the privileges of the relays' role.
func (d *Doctor) privileges(ctx context.Context) {
	role := d.roles.relay
	if role == "" {
		d.add("privileges", Note, "", "aren't checked, since weir can't tell which role the relays use")
		return
	}
	var usage bool
	if err := d.db.QueryRow(ctx, `SELECT has_schema_privilege($1::name, 'weir', 'USAGE')`, role).Scan(&usage); d.failed("privileges", err) {
		return
	}
	if !usage {
		d.add("privileges", Fail, fmt.Sprintf("GRANT USAGE ON SCHEMA weir TO %s", pgx.Identifier{role}.Sanitize()), "role %s may not use the schema", role)
		return
	}
	missing, err := d.lacks(ctx, d.relayNeeds())
	var commands []string
	for command := range sorted.Map(commandNeeds) {
		lacking, failed := d.lacks(ctx, commandNeeds[command])
		err = cmp.Or(err, failed)
		for _, privilege := range lacking {
			commands = append(commands, "weir "+command+" needs "+privilege)
		}
	}
	switch {
	case d.failed("privileges", err):
	case len(missing) > 0 && d.roles.person:
		d.add("privileges", Fail, "have the schema's owner run weir migrate roles",
			"the relays' role %s lacks %s", role, strings.Join(missing, ", "))
	case len(missing) > 0:
		d.add("privileges", Fail, fmt.Sprintf("if %s is the relay's role, GRANT it these privileges, "+
			"as weir migrate roles does. A role that only enqueues items or records usage needs none of them: "+
			"see docs/operate/roles.md", pgx.Identifier{role}.Sanitize()),
			"role %s lacks %s", role, strings.Join(missing, ", "))
	case len(commands) > 0:
		d.add("privileges", Note, "", "role %s has all that weir run needs; %s", role, strings.Join(commands, ", "))
	default:
		d.ok("privileges", "role %s has all that weir needs", role)
	}
}

// exposedSQL finds the view $1 without to_regclass, which fails for a role that may not use the view's schema.
const exposedSQL = `
SELECT c.oid::regclass::text, relowner::regrole::text, roles, fix
  FROM pg_class c
  JOIN pg_namespace n ON n.oid = relnamespace, weir.exposure(c.oid)
 WHERE (nspname = 'weir' AND relname ~ '^(source|subscription)_'
        OR ARRAY[nspname, relname]::text[] IN ('{public,weir_customers}', parse_ident(nullif($1, '')))
        OR ARRAY[relname::text] = parse_ident(nullif($1, '')) AND pg_table_is_visible(c.oid))
   AND relkind IN ('v', 'm') AND roles IS NOT NULL
 ORDER BY 1`

// views looks for roles that reach the application's tables through a view that weir reads.
func (d *Doctor) views(ctx context.Context) {
	const check = "views"
	type view struct{ Name, Owner, Roles, Fix string }
	exposed, err := fetch.Structs[view](ctx, d.db, "read grants", exposedSQL, d.Config.Usage.CustomersFrom)
	if pgerr.Missing(err) { // a role that was granted less by hand can still relay
		d.add(check, Warn, "run weir migrate roles, or run weir doctor as the schema's owner", "can't be checked: %v", err)
		return
	}
	if d.failed(check, err) {
		return
	}
	for _, v := range exposed {
		d.add(check, Fail, v.Fix, "the view %s lets %s read or change your tables with its owner's rights: run the fix as %s",
			v.Name, v.Roles, v.Owner)
	}
}

// producers looks for roles that may set columns of weir.outbox and weir.usage that producers must not set.
func (d *Doctor) producers(ctx context.Context) {
	const check = "producers"
	before := len(d.findings)
	for _, table := range []struct{ name, harm string }{
		{"weir.outbox", "a producer that chooses low ids gets its items sent before others"},
		{"weir.usage", "a row with a wrong value in the column xact is counted twice, or never"},
	} {
		roles, err := fetch.Values[string](ctx, d.db, "read grants", `
SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
  FROM pg_class c, aclexplode(c.relacl) a
 WHERE c.oid = $1::text::regclass AND a.privilege_type = 'INSERT' AND a.grantee <> c.relowner
 ORDER BY 1`, table.name)
		names := strings.Join(roles, ", ")
		switch {
		case d.failed(check, err):
		case len(roles) > 0:
			d.add(check, Warn, fmt.Sprintf("REVOKE INSERT ON %s FROM %s, then grant the columns that docs/operate/roles.md lists", table.name, names),
				"%s may insert every column of %s: %s", names, table.name, table.harm)
		}
	}
	excess, err := migrations.Excess(ctx, d.db)
	if d.failed(check, err) {
		return
	}
	beyond := map[string][]string{}
	for _, p := range excess {
		if d.roles.person && p.Role == d.roles.relay && !p.Relay {
			continue // it has lost a privilege, which is reported, so all its others look like too many
		}
		if may := strings.Join(p.May, ", "); may != "INSERT" || p.Object != "table outbox" && p.Object != "table usage" { // these were named
			beyond[p.Role] = append(beyond[p.Role], p.Object+": "+may)
		}
	}
	for role := range sorted.Map(beyond) {
		d.add(check, Warn, fmt.Sprintf("REVOKE CREATE ON SCHEMA weir FROM %[1]s; "+
			"REVOKE ALL ON ALL TABLES IN SCHEMA weir FROM %[1]s; REVOKE ALL ON ALL SEQUENCES IN SCHEMA weir FROM %[1]s; "+
			"REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM %[1]s, "+
			"then grant what docs/operate/roles.md lists for it", role), "%s may do more than docs/operate/roles.md grants: %s", role, strings.Join(beyond[role], "; "))
	}
	if len(d.findings) == before {
		d.ok(check, "only the owner may choose the ids and times of items and usage")
	}
}
