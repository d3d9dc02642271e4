package count

import (
	"context"
	"fmt"
)

// knownSQL looks the sources up one by one, also detached ones, since the index of the windows begins with them.
const knownSQL = `
WITH RECURSIVE sources (source) AS (
    SELECT min(source) FROM weir.windows
     UNION ALL
    SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
)
SELECT EXISTS (SELECT FROM sources s, LATERAL (SELECT FROM weir.windows w WHERE w.source = s.source AND w.tenant_key = $1 LIMIT 1) w)
    OR EXISTS (SELECT FROM weir.customers WHERE tenant_key = $1)
    OR EXISTS (SELECT FROM weir.edges WHERE tenant_key = $1)
    OR EXISTS (SELECT FROM weir.strays WHERE tenant_key = $1)`

// KnowsTenant reports whether a tenant has counted usage, a customer or an edge.
func KnowsTenant(ctx context.Context, db Queryer, tenant string) (known bool, err error) {
	if err := db.QueryRow(ctx, knownSQL, tenant).Scan(&known); err != nil {
		return false, fmt.Errorf("look for tenant %s: %w", tenant, err)
	}
	return known, nil
}
