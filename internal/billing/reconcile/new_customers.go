package reconcile

import (
	"context"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/customers"
)

// LookUpNewCustomers asks the provider about the customers whose first items it has accepted since the last call, and
// rejects the items of those that it has never had. Call it soon after items were accepted. It makes a request for each
// customer, from a quarter of the allowance at most.
func (r *Reconciler) LookUpNewCustomers(ctx context.Context) error {
	ctx, cancel := r.lane.Bound(ctx)
	defer cancel()
	return customers.LookUpNew(ctx, r.lane)
}
