package fromstripe

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// OnlyTrial tells package periods whether a subscription has ended within the trial that it began with.
func (r subscriptions) OnlyTrial(ctx context.Context, id string) (bool, error) {
	var s subscriptionJSON
	err := r.Fetch(ctx, "read subscription "+id, sdk.FormatURLPath("/v1/subscriptions/%s", id), nil, &s)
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

// Standing tells package periods whether a subscription collects anything, and whether it is to end.
func (r subscriptions) Standing(ctx context.Context, id string) (periods.Standing, error) {
	var s sdk.Subscription
	err := r.Fetch(ctx, "read subscription "+id, sdk.FormatURLPath("/v1/subscriptions/%s", id), nil, &s)
	if api.Refused(err, http.StatusNotFound) {
		return periods.Standing{Idle: true}, nil
	}
	if err != nil || s.Items == nil {
		return periods.Standing{}, permitted(err, "subscription_read")
	}
	standing := periods.Standing{
		Idle:    s.Status == sdk.SubscriptionStatusTrialing || s.Status == sdk.SubscriptionStatusPaused,
		Unpaid:  s.Status == sdk.SubscriptionStatusUnpaid,
		Overdue: s.Status == sdk.SubscriptionStatusPastDue,
	}
	var renews int64
	for _, it := range s.Items.Data {
		renews = max(renews, it.CurrentPeriodEnd)
		if isFree(it.Price) {
			standing.Free = append(standing.Free, it.Price.ID)
		}
	}
	if s.CancelAt > 0 || s.CancelAtPeriodEnd {
		standing.Ends = second(cmp.Or(s.CancelAt, renews))
	}
	switch {
	case !pausesCollectionAt(&s, renews):
	case s.PauseCollection.Behavior == sdk.SubscriptionPauseCollectionBehaviorKeepAsDraft:
		standing.Unpaid = true
	default:
		standing.Idle = true
	}
	return standing, nil
}

// pausesCollectionAt reports whether the invoice of a renewal at a time wouldn't be collected, on purpose.
func pausesCollectionAt(s *sdk.Subscription, renews int64) bool {
	p := s.PauseCollection
	return p != nil && (p.ResumesAt == 0 || p.ResumesAt >= renews)
}

// isFree reports whether a price charges 0 for each unit. Stripe shows tiers only on request, so those never count.
func isFree(p *sdk.Price) bool {
	return p != nil && p.BillingScheme == sdk.PriceBillingSchemePerUnit && p.UnitAmountDecimal == 0 && p.UnitAmount == 0
}
