package invoice

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
)

// A deleted customer whose usage goes on is a mistake like a forgotten subscription, and is searched for in the same way.

// Hurry makes a lane's next round due, unless one is under way or about to begin. Call it when Keeper.Deletions has news.
func Hurry(ctx context.Context, db scope.DB, lane string) error {
	_, err := db.Exec(ctx, hurryAnywaySQL, lane, lease)
	if pgerr.Missing(err) { // the role need not allow comparing invoices
		return nil
	}
	return fetch.Wrap("schedule the next comparison of invoices", err)
}

// takeDeletions notes the customers who were lately deleted, and which of them this round searches: those who have new
// items, and for some hours all, since usage that isn't sent makes no item.
func (r *round) takeDeletions(ctx context.Context) error {
	if r.Deletions == nil {
		return nil
	}
	deleted, err := r.Deletions(ctx)
	if err != nil && !pgerr.Missing(err) { // the role need not allow learning periods
		return err
	}
	for customer, at := range sorted.Map(deleted) {
		_, known := r.Deleted[customer]
		if !known || r.now.Sub(at) < signedUpWithin || slices.Contains(r.active, customer) {
			r.deletedDue = append(r.deletedDue, customer)
		}
	}
	r.Deleted = deleted
	return nil
}
