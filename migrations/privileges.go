package migrations

import (
	"context"
	_ "embed" // privileges.txt
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Privilege says what a role may do with an object of the schema.
type Privilege struct {
	Object   string   // kind and name, such as table outbox
	Role     string   // as SQL writes it; PUBLIC is everybody, "" nobody but the owner
	May      []string // such as INSERT
	Relay    bool     // the role is a relay's
	Operator bool     // the role is an operator's
}

// privilegesSQL finds out who is a relay by what producers have and relays don't: the column order_key. A relay that
// follows subscriptions has that too, and also a grant on single columns of weir.subscriptions. Only an operator has
// one on weir.meters.mode.
const privilegesSQL = `
WITH objects (kind, name, owner, acl) AS (
    SELECT CASE relkind WHEN 'v' THEN 'view' WHEN 'S' THEN 'sequence' ELSE 'table' END,
           relname::text, relowner, coalesce(relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", relowner))
      FROM pg_class
     WHERE relnamespace = 'weir'::regnamespace AND relkind NOT IN ('i', 'I', 't', 'c') AND NOT relispartition
     UNION ALL
    SELECT 'column', attrelid::regclass::text || '.' || attname, relowner, attacl
      FROM pg_attribute JOIN pg_class c ON c.oid = attrelid
     WHERE relnamespace = 'weir'::regnamespace AND attacl IS NOT NULL AND NOT attisdropped
     UNION ALL
    SELECT CASE WHEN prosecdef THEN 'function (as owner)' ELSE 'function' END, proname, proowner, coalesce(proacl, acldefault('f', proowner))
      FROM pg_proc
     WHERE pronamespace = 'weir'::regnamespace
     UNION ALL
    SELECT 'schema', nspname, nspowner, coalesce(nspacl, acldefault('n', nspowner)) FROM pg_namespace WHERE nspname = 'weir'
), held AS (
    SELECT kind, name, grantee, array_remove(array_agg(privilege_type ORDER BY privilege_type), NULL) AS may
      FROM objects LEFT JOIN aclexplode(acl) ON grantee <> owner
     GROUP BY 1, 2, 3
)
SELECT concat(h.kind, ' ', h.name) COLLATE "C" AS object, CASE h.grantee WHEN 0 THEN 'PUBLIC' ELSE coalesce(quote_ident(pg_get_userbyid(h.grantee)), '') END COLLATE "C", h.may,
       coalesce(pg_get_userbyid(h.grantee) = current_user
                OR h.grantee <> 0 AND has_table_privilege(h.grantee, 'weir.deliveries', 'UPDATE')
                   AND (NOT has_column_privilege(h.grantee, 'weir.outbox', 'order_key', 'INSERT')
                        OR h.grantee IN (SELECT grantee FROM held WHERE name = 'weir.subscriptions.snapshot')), false),
       coalesce(h.grantee IN (SELECT grantee FROM held WHERE name = 'weir.meters.mode'), false)
  FROM held h
 ORDER BY object, 2`

// readPrivileges returns who may do what with each object of the schema.
func readPrivileges(ctx context.Context, db Queryer) ([]Privilege, error) {
	return fetch.Structs[Privilege](ctx, db, "read the privileges", privilegesSQL)
}

// documented has the privileges that docs/operate/roles.md grants, by object and role. A test writes it.
//
//go:embed privileges.txt
var documented string

// Excess returns the privileges that roles have beyond those that docs/operate/roles.md grants: to a relay's role or an
// operator's their own, and to all those of producers, consumers and readers.
func Excess(ctx context.Context, db Queryer) (excess []Privilege, err error) {
	granted := map[string][]string{} // by object and documented role
	for line := range strings.Lines(documented) {
		object, roles, _ := strings.Cut(strings.TrimSpace(line), ":")
		for grant := range strings.FieldsSeq(roles) {
			role, may, _ := strings.Cut(grant, "=")
			granted[object+":"+role] = strings.Split(may, "+")
		}
	}
	all, err := readPrivileges(ctx, db)
	for _, p := range all {
		if p.Role != "PUBLIC" && p.Object == "function mark_final" {
			continue // weir.guard grants it to the owner of a partitioned table
		}
		roles := []string{"app", "weir_consumer", "weir_reader"}
		if p.Relay {
			roles = append(roles, "weir_relay")
		}
		if p.Operator {
			roles = append(roles, "weir_operator")
		}
		p.May = slices.DeleteFunc(p.May, func(may string) bool {
			return may == "SELECT" || slices.ContainsFunc(roles, func(role string) bool { return slices.Contains(granted[p.Object+":"+role], may) })
		})
		if len(p.May) > 0 {
			excess = append(excess, p)
		}
	}
	return excess, err
}
