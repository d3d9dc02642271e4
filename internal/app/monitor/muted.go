package monitor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// mutedSQL has to tell a relay's session from that of a person's command. Only relays may call weir.extend_usage. If
// they have lost that too, their role's usual name is left.
const mutedSQL = `
SELECT coalesce(min(a.usename::text), '')
  FROM pg_stat_activity a
 WHERE a.datname = current_database() AND a.application_name = 'weir' AND a.pid <> pg_backend_pid()
   AND (EXISTS (SELECT FROM pg_proc p
                 WHERE p.pronamespace = 'weir'::regnamespace AND p.proname = 'extend_usage'
                   AND has_function_privilege(a.usesysid, p.oid, 'EXECUTE'))
        OR pg_has_role(a.usesysid, to_regrole('weir_relay')::oid, 'MEMBER'))
   AND NOT (has_schema_privilege(a.usesysid, 'weir', 'USAGE')
            AND has_table_privilege(a.usesysid, 'weir.relays', 'SELECT')
            AND has_table_privilege(a.usesysid, 'weir.relays', 'INSERT')
            AND has_table_privilege(a.usesysid, 'weir.relays', 'UPDATE')
            AND has_table_privilege(a.usesysid, 'weir.relays', 'DELETE'))`

// MutedRole returns the role of relays that are connected, but lack the privileges to say that they run; or "".
func MutedRole(ctx context.Context, db machine.DB) (string, error) {
	return fetch.Value[string](ctx, db, "look for relays without privileges", mutedSQL)
}
