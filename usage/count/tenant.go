package count

import (
	"context"
	"fmt"
)

// KnowsTenant reports whether a tenant has counted usage, a customer or an edge.
func KnowsTenant(ctx context.Context, db Queryer, tenant string) (known bool, err error) {
	if err := db.QueryRow(ctx, `SELECT weir.knows_tenant($1)`, tenant).Scan(&known); err != nil {
		return false, fmt.Errorf("look for tenant %s: %w", tenant, err)
	}
	return known, nil
}
