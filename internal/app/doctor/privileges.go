package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/migrations"
)

// privileges checks the privileges of the role.
func (d *Doctor) privileges(ctx context.Context) {
	var usage bool
	var role string
	if err := d.db.QueryRow(ctx, `SELECT has_schema_privilege('weir', 'USAGE'), current_user`).Scan(&usage, &role); err != nil {
		d.trouble("privileges", err)
		return
	}
	if !usage {
		d.add("privileges", Fail, fmt.Sprintf("GRANT USAGE ON SCHEMA weir TO %s", pgx.Identifier{role}.Sanitize()), "role %s may not use the schema", role)
		return
	}
	missing, err := d.lacks(ctx, needs)
	if err == nil && d.Afterwards {
		var more []string
		more, err = d.lacks(ctx, needsAfterwards)
		missing = append(missing, more...)
	}
	if err == nil && d.Config.Usage.Ingest.Listen != "" {
		var more []string
		more, err = d.lacks(ctx, needsIngest)
		missing = append(missing, more...)
	}
	if err == nil && len(d.Config.Inbox.Consumers) > 0 {
		var more []string
		more, err = d.lacks(ctx, needsPruning)
		missing = append(missing, more...)
	}
	if err == nil && len(d.Config.Removals()) > 0 {
		var more []string
		more, err = d.lacks(ctx, needsRemoving)
		missing = append(missing, more...)
	}
	var commands []string
	if err == nil {
		commands, err = d.lacks(ctx, commandNeeds)
	}
	switch {
	case err != nil:
		d.trouble("privileges", err)
	case len(missing) > 0:
		d.add("privileges", Fail, fmt.Sprintf("GRANT them to %s if it is the relay's role, as weir migrate roles does; a producer's role needs none of them: see docs/roles.md", pgx.Identifier{role}.Sanitize()),
			"role %s lacks %s", role, strings.Join(missing, ", "))
	case len(commands) > 0:
		d.add("privileges", Note, "", "role %s has all that weir run needs; %s", role, strings.Join(commands, ", "))
	default:
		d.add("privileges", OK, "", "role %s has all that weir needs", role)
	}
}

// needs returns the missing privileges that the relay and most commands use.
const needs = `
SELECT n.object || ' ' || n.privilege
  FROM (VALUES ('weir.outbox', 'SELECT'), ('weir.deliveries', 'SELECT'), ('weir.deliveries', 'UPDATE'),
               ('weir.home', 'SELECT'), ('weir.home', 'INSERT'), ('weir.home', 'UPDATE'),
               ('weir.relays', 'SELECT'), ('weir.relays', 'INSERT'), ('weir.relays', 'UPDATE'), ('weir.relays', 'DELETE'),
               ('weir.checkpoints', 'SELECT'), ('weir.checkpoints', 'INSERT'), ('weir.checkpoints', 'UPDATE'),
               ('weir.combinations', 'SELECT'), ('weir.combinations', 'INSERT'), ('weir.combinations', 'UPDATE'),
               ('weir.operations', 'SELECT'), ('weir.operations', 'INSERT'), ('weir.items', 'SELECT'),
               ('weir.attempts', 'SELECT'), ('weir.attempts', 'INSERT'), ('weir.attempts', 'DELETE'),
               ('weir.drifts', 'SELECT'), ('weir.suspects', 'SELECT'), ('weir.removals', 'SELECT'),
               ('weir.buckets', 'SELECT'), ('weir.reconcilers', 'SELECT'), ('weir.reconcilers', 'INSERT'), ('weir.reconcilers', 'UPDATE'),
               ('weir.invoice_lines', 'SELECT'), ('weir.invoice_lines', 'INSERT'), ('weir.invoice_lines', 'UPDATE'), ('weir.invoice_lines', 'DELETE'),
               ('weir.mappings', 'SELECT'), ('weir.mappings', 'INSERT'),
               ('weir.removed_items', 'SELECT'), ('weir.usage_events', 'SELECT'), ('weir.usage_events', 'DELETE'),
               ('weir.usage_memory', 'SELECT'), ('weir.usage_memory', 'UPDATE')) n (object, privilege)
 WHERE CASE WHEN to_regclass(n.object) IS NOT NULL THEN NOT has_table_privilege(n.object, n.privilege) END
 UNION ALL
SELECT 'EXECUTE ON FUNCTION weir.copied'
 WHERE NOT has_function_privilege(to_regprocedure('weir.copied(timestamptz)'), 'EXECUTE')
 UNION ALL
SELECT 'EXECUTE ON FUNCTION weir.feature_rule'
 WHERE NOT has_function_privilege(to_regproc('weir.feature_rule'), 'EXECUTE')`

// commandNeeds returns the missing privileges that only single commands use. A relay's role need not have them.
const commandNeeds = `
SELECT 'weir ' || n.command || ' needs ' || n.object || ' ' || n.privilege
  FROM (VALUES ('enqueue', 'weir.outbox', 'INSERT'), ('gc', 'weir.outbox', 'DELETE'), ('gc', 'weir.deliveries', 'DELETE'))
       n (command, object, privilege)
 WHERE NOT CASE n.privilege WHEN 'INSERT' THEN has_any_column_privilege(n.object, n.privilege)
                            ELSE has_table_privilege(n.object, n.privilege) END`

// needsAfterwards returns the missing privileges that reconcilers and webhooks use.
const needsAfterwards = `
SELECT n.object || ' ' || p.privilege
  FROM unnest('{weir.buckets,weir.drifts,weir.suspects,weir.inbox,weir.awaiting,weir.polls,weir.proofs,weir.acknowledgements}'::text[]) n (object)
 CROSS JOIN unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) p (privilege)
 WHERE CASE WHEN to_regclass(n.object) IS NOT NULL THEN NOT has_table_privilege(n.object, p.privilege) END
   AND NOT (n.object = 'weir.acknowledgements' AND p.privilege = 'DELETE')
   AND NOT (n.object = 'weir.inbox' AND p.privilege IN ('UPDATE', 'DELETE'))`

// needsIngest are those of usage.ingest.
const needsIngest = `
SELECT 'EXECUTE ON FUNCTION weir.record_events'
 WHERE NOT has_function_privilege('weir.record_events(jsonb)', 'EXECUTE')`

// needsRemoving are those of lanes that remove old items.
const needsRemoving = `
SELECT n.object || ' ' || n.privilege
  FROM (VALUES ('weir.outbox', 'DELETE'), ('weir.deliveries', 'DELETE'),
               ('weir.removals', 'INSERT'), ('weir.removals', 'UPDATE'), ('weir.removals', 'DELETE')) n (object, privilege)
 WHERE CASE WHEN to_regclass(n.object) IS NOT NULL THEN NOT has_table_privilege(n.object, n.privilege) END`

// needsPruning are those of inbox.consumers.
const needsPruning = `
SELECT 'weir.inbox ' || privilege
  FROM unnest('{SELECT,DELETE}'::text[]) privilege
 WHERE NOT has_table_privilege('weir.inbox', privilege)`

// producers looks for roles that may set columns of weir.outbox and weir.usage that producers must not set.
func (d *Doctor) producers(ctx context.Context) {
	const check = "producers"
	sound := true
	for _, table := range []struct{ name, harm string }{
		{"weir.outbox", "a producer that chooses low ids gets its items sent before others"},
		{"weir.usage", "a row with a wrong xact is counted twice, or never"},
	} {
		roles, err := d.lacks(ctx, `
SELECT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(a.grantee)) END
  FROM pg_class c, aclexplode(c.relacl) a
 WHERE c.oid = '`+table.name+`'::regclass AND a.privilege_type = 'INSERT' AND a.grantee <> c.relowner
 ORDER BY 1`)
		names := strings.Join(roles, ", ")
		switch {
		case err != nil:
			d.trouble(check, err)
		case len(roles) > 0:
			d.add(check, Warn, fmt.Sprintf("REVOKE INSERT ON %s FROM %s, then grant the columns that docs/roles.md lists", table.name, names),
				"%s may insert every column of %s: %s", names, table.name, table.harm)
		default:
			continue
		}
		sound = false
	}
	excess, err := migrations.Excess(ctx, d.db)
	if err != nil {
		d.trouble(check, err)
		return
	}
	beyond := map[string][]string{}
	for _, p := range excess {
		if may := strings.Join(p.May, ", "); may != "INSERT" || p.Object != "table outbox" && p.Object != "table usage" { // these were named
			beyond[p.Role] = append(beyond[p.Role], p.Object+": "+may)
		}
	}
	for _, role := range slices.Sorted(maps.Keys(beyond)) {
		sound = false
		d.add(check, Warn, fmt.Sprintf("REVOKE ALL ON ALL TABLES IN SCHEMA weir FROM %[1]s; REVOKE ALL ON ALL SEQUENCES IN SCHEMA weir FROM %[1]s; REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM %[1]s, "+
			"then grant what docs/roles.md lists for it", role), "%s may do more than docs/roles.md grants: %s", role, strings.Join(beyond[role], "; "))
	}
	if sound {
		d.add(check, OK, "", "only the owner may choose the ids and times of items and usage")
	}
}

// lacks returns the result of one of these queries.
func (d *Doctor) lacks(ctx context.Context, question string) ([]string, error) {
	rows, err := d.db.Query(ctx, question)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[string])
}
