package invoice

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/core/free"
	"github.com/weir-relay/weir/internal/core/ledger"
)

// A subscription is usually forgotten at a sign-up, and a sweep may be a day away. So while listing the subscriptions is
// cheap, each round searches the new customers, and those of whom the last search was unsure. WHOMEVER THIS LEAVES OUT,
// THE NEXT SWEEP SEARCHES.

// roundListingsLeft is for how many listings the requests must suffice, if any round may make one. A month of hourly
// listings then takes less than a fifth of them.
const roundListingsLeft = 4000

// signedUpWithin is for how long a tenant whose usage isn't sent counts as new.
const signedUpWithin = 3 * signUpTakes

// searchNew looks for usage without a line among those customers, unless a sweep has in this round.
func (r *round) searchNew(ctx context.Context) error {
	since := r.SearchedAt
	r.SearchedAt = r.now
	if r.listed {
		return nil
	}
	customers := r.Unsure
	r.Unsure = nil
	affordable := &Budget{Max: (r.budget.Max - r.budget.Used) / roundListingsLeft}
	allFree := r.Answered.Cover(free.Kind{}, "") && r.Answered.Cover(free.Kind{Unsubscribed: true}, "")
	if allFree || r.SweepProblem != "" || r.ListingCost > affordable.Max {
		return nil
	}
	search := r.planner()
	newcomers, err := r.config.ledger().FirstEnqueued(ctx, r.active, since)
	if err != nil {
		return err
	}
	var signedUp []string
	if r.active != nil {
		if signedUp, err = search.undeclared(ctx, r.now.Add(-signedUpWithin)); err != nil {
			return err
		}
	}
	customers = ledger.Names(customers, r.Position.idsOf(newcomers))
	if len(customers)+len(signedUp) == 0 {
		return nil
	}
	subscriptions, unread := r.feed.Subscriptions(ctx, "", affordable)
	r.budget.Used += affordable.Used
	if unread != nil {
		r.leaveToSweep(unread, affordable)
		return nil
	}
	search.know(subscriptions)
	r.followEvents(ctx)
	if signedUp != nil {
		r.noteProblem(search.noteUnpriced(ctx, signedUp, false))
	}
	return r.sweepSome(ctx, search, &customers)
}

// leaveToSweep takes the error of a listing. If no sweep has made one yet, or the key has lost its permission, the next
// round makes a sweep's, which reports what goes wrong.
func (r *round) leaveToSweep(unread error, spent *Budget) {
	if r.ListingCost == 0 || errors.Is(unread, ErrPermission) {
		r.SweepsUntilListing = -1
	}
	if errors.Is(unread, ErrBudget) {
		r.ListingCost = spent.Used + 1
	}
}

// undeclared returns the customers of the tenants that have no value of paying, and whose rows have changed since a
// time. With the zero time, it returns all.
func (p *planner) undeclared(ctx context.Context, since time.Time) (all []string, _ error) {
	parts, err := p.sayingWhoPays()
	for _, d := range parts {
		found, err := d.Undeclared(ctx, since)
		if err != nil {
			return all, err
		}
		all = append(all, found...)
	}
	return all, err
}
