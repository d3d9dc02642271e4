package report

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// KnowsTenant reports whether a tenant has counted usage, a customer or an edge.
func KnowsTenant(ctx context.Context, db store.Queryer, tenant string) (known bool, err error) {
	return fetch.Value[bool](ctx, db, "look for tenant "+tenant, `SELECT weir.knows_tenant($1)`, tenant)
}
