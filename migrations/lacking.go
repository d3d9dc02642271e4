package migrations

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// lackingSQL returns the statements that give the current role those privileges that it lacks. Its arguments are lists
// of equal length: a table or function, a column or ”, and a privilege.
const lackingSQL = `
SELECT format('GRANT %s%s ON %sweir.%I TO %I', privilege, ' (' || string_agg(nullif(col, ''), ', ' ORDER BY col) || ')',
              CASE privilege WHEN 'EXECUTE' THEN 'FUNCTION ' END, object, current_user)
  FROM unnest($1::text[], $2::text[], $3::text[]) wanted (object, col, privilege)
 WHERE NOT CASE WHEN privilege = 'EXECUTE' THEN has_function_privilege(to_regproc('weir.' || object), privilege)
                WHEN col = '' THEN has_table_privilege(to_regclass('weir.' || object), privilege)
                ELSE has_column_privilege(to_regclass('weir.' || object), col, privilege) END
 GROUP BY object, privilege, col = ''
 ORDER BY 1`

// relayGrant matches a line of privileges.txt that grants something to relays: the object, a column, the privileges.
var relayGrant = regexp.MustCompile(`(?m)^(?:table |view |function (?:\(as owner\) )?|column weir\.)(\w+)(?:\.(\w+))?:.* weir_relay=(\S+)`)

var word = regexp.MustCompile(`\w+`)

// LackingGrants returns the GRANT statements that the current role lacks as a relay, for the objects that a message of
// Postgres names. The message may be in any language.
func LackingGrants(ctx context.Context, db interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}, message string) ([]string, error) {
	named := word.FindAllString(message, -1)
	var objects, columns, privileges []string
	for _, grant := range relayGrant.FindAllStringSubmatch(documented, -1) {
		if !slices.Contains(named, grant[1]) {
			continue
		}
		for privilege := range strings.SplitSeq(grant[3], "+") {
			objects = append(objects, grant[1])
			columns = append(columns, grant[2])
			privileges = append(privileges, privilege)
		}
	}
	return fetch.Values[string](ctx, db, "look for missing grants", lackingSQL, objects, columns, privileges)
}
