package evidence

import (
	"context"
	"net/http"
	"slices"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/engine/count/periods"
	"github.com/weir-relay/weir/internal/providers/stripe/api"
)

// OnlyTrial tells package periods whether a subscription has ended within the trial that it began with.
func (r subscriptions) OnlyTrial(ctx context.Context, id string) (bool, error) {
	var s subscriptionJSON
	err := r.fetch(ctx, "read subscription "+id, sdk.FormatURLPath("/v1/subscriptions/%s", id), nil, &s)
	if api.Refused(err, http.StatusNotFound) {
		return false, nil
	}
	if err != nil {
		return false, permitted(err, "subscription_read")
	}
	// An item shows only its last period. If that isn't its first, a paid one may lie before it.
	mayBePaid := func(it periods.Item) bool {
		return it.Begins.After(second(s.Created+1)) || it.Ends.After(second(s.TrialEnd))
	}
	items := s.state().Items
	return len(items) > 0 && !slices.ContainsFunc(items, mayBePaid), nil
}

// Idle tells package periods whether a subscription bills nothing now, since it is in a trial or paused.
func (r subscriptions) Idle(ctx context.Context, id string) (bool, error) {
	var s subscriptionJSON
	err := r.fetch(ctx, "read subscription "+id, sdk.FormatURLPath("/v1/subscriptions/%s", id), nil, &s)
	if api.Refused(err, http.StatusNotFound) {
		return true, nil
	}
	idle := s.Status == sdk.SubscriptionStatusTrialing || s.Status == sdk.SubscriptionStatusPaused
	return idle, permitted(err, "subscription_read")
}
