package subscription

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// unorderedKeySQL finds the type of a view's key, if its items have an order and such keys don't rise. A default that
// makes UUIDs of version 7 shows that they do.
const unorderedKeySQL = `
SELECT coalesce(min(format_type(k.atttypid, NULL)), '')
  FROM pg_attribute k
  JOIN pg_type t ON t.oid = k.atttypid
 WHERE k.attrelid = to_regclass($1) AND k.attname = 'key' AND t.typcategory NOT IN ('N', 'D')
   AND EXISTS (SELECT FROM pg_attribute o WHERE o.attrelid = k.attrelid AND o.attname IN ('order_key', 'source'))
   AND NOT EXISTS (SELECT FROM pg_rewrite r
                     JOIN pg_depend d ON d.classid = r.tableoid AND d.objid = r.oid AND d.refclassid = 'pg_class'::regclass
                     JOIN pg_attrdef f ON (f.adrelid, f.adnum) = (d.refobjid, d.refobjsubid)
                    WHERE r.ev_class = k.attrelid AND pg_get_expr(f.adbin, f.adrelid) ~ 'v7\(')`

// UnorderedKey returns the type of the key of a subscription with a mark, such as uuid, if its items have an order_key or
// a source, and keys of that type don't rise with time. Otherwise it returns "". The rows of one cut become items in
// the order of their keys, so such a key shuffles them.
func UnorderedKey(ctx context.Context, db DB, name string) (kind string, err error) {
	err = queryRow(ctx, db, []any{&kind}, unorderedKeySQL, viewName(name))
	return kind, fetch.Wrap("read the type of the view's key column", err)
}
