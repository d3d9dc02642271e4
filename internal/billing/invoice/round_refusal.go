package invoice

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
)

// A missing permission must be noticed within minutes of its grant. Whole rounds at that pace would use up the lane's
// allowance. So between two rounds, whichever keeper has the turn repeats only the request that was refused. It reads
// nothing while it is refused, and isn't deducted.

// repeatRefusedEvery leaves each relay time to see the result within five minutes of the grant.
const repeatRefusedEvery = 3 * time.Minute

// awaitsPermission reports whether the turn was only due to repeat a request, which the provider still refuses.
func (r *round) awaitsPermission(ctx context.Context) bool {
	feed, repeats := r.feed.(feeds.Repeater)
	left := r.NextRound.Sub(r.now)
	if !repeats || r.Refused == "" || left <= 0 || left > roundsIfDenied*r.Interval {
		return false
	}
	return feed.StillRefuses(ctx, r.Refused)
}

// refusedRequest returns a request of this round for which the key lacks a permission, or "" if none can be repeated.
func (r *round) refusedRequest() string {
	_, repeats := r.feed.(feeds.Repeater)
	refused, found := errors.AsType[feeds.RefusedError](errors.Join(r.problem, r.listingErr))
	if !repeats || !found {
		return ""
	}
	return refused.Request()
}

// saveRefusal takes the time until the next round, and returns that until the next turn.
func (r *round) saveRefusal(ctx context.Context, pause time.Duration) (time.Duration, error) {
	r.Refused = r.refusedRequest()
	if r.Refused == "" || pause <= repeatRefusedEvery {
		return pause, nil
	}
	r.NextRound = r.now.Add(pause)
	return repeatRefusedEvery, r.save(ctx)
}
