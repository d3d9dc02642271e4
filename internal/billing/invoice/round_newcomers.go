package invoice

import (
	"context"
	"errors"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/gaps"
	"github.com/weir-relay/weir/internal/delivery/sums/freeusage"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// A subscription is usually forgotten at a sign-up, and a sweep may be a day away. So while listing the subscriptions is
// cheap, each round searches the new customers, the deleted ones, and those of whom the last search was unsure. WHOMEVER
// THIS LEAVES OUT, THE NEXT SWEEP SEARCHES.

// roundListingsLeft is for how many listings the requests must suffice, if any round may make one. A month of hourly
// listings then takes less than a fifth of them.
const roundListingsLeft = 4000

// signedUpWithin is for how long a tenant whose usage isn't sent counts as new.
const signedUpWithin = 3 * gaps.SignUpTakes

// searchNew looks for usage without a line among those customers, unless a sweep has in this round.
func (r *round) searchNew(ctx context.Context) error {
	since := r.SearchedAt
	r.SearchedAt = r.now
	if r.listed {
		return nil
	}
	customers := r.Unsure
	r.Unsure = nil
	affordable := &feeds.Budget{Max: (r.budget.Max - r.budget.Used) / roundListingsLeft}
	allFree := r.Answered.Cover(freeusage.Kind{}, "") && r.Answered.Cover(freeusage.Kind{Unsubscribed: true}, "")
	if allFree && r.deletedDue == nil || r.SweepProblem != "" || r.ListingCost > affordable.Max {
		return nil
	}
	search := r.surveyor()
	newcomers, err := r.config.Ledger().FirstEnqueued(ctx, r.active, since)
	if err != nil {
		return err
	}
	var signedUp []string
	if r.active != nil {
		if signedUp, err = search.Undeclared(ctx, r.now.Add(-signedUpWithin)); err != nil {
			return err
		}
	}
	customers = ledger.Names(customers, r.Position.IdsOf(newcomers), r.deletedDue)
	signedUp = append(signedUp, r.deletedDue...)
	if len(customers)+len(signedUp) == 0 {
		return nil
	}
	subscriptions, unread := r.feed.Subscriptions(ctx, "", affordable)
	r.budget.Used += affordable.Used
	if unread != nil {
		r.leaveToSweep(unread, affordable)
		return nil
	}
	search.Know(subscriptions)
	r.followEvents(ctx)
	if signedUp != nil {
		r.noteProblem(search.NoteUnpriced(ctx, signedUp, false))
	}
	return r.sweepSome(ctx, search, &customers)
}

// leaveToSweep takes the error of a listing. If no sweep has made one yet, or the key has lost its permission, the next
// round makes a sweep's, which reports what goes wrong.
func (r *round) leaveToSweep(unread error, spent *feeds.Budget) {
	if r.ListingCost == 0 || errors.Is(unread, feeds.ErrPermission) {
		r.SweepsUntilListing = -1
	}
	if errors.Is(unread, feeds.ErrBudget) {
		r.ListingCost = spent.Used + 1
	}
}
