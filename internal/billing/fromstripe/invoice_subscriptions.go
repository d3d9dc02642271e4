package fromstripe

import (
	"context"
	"net/url"
	"slices"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

// Subscriptions implements feeds.Feed.
func (r *invoices) Subscriptions(ctx context.Context, customer string, b *feeds.Budget) (all []feeds.Subscription, err error) {
	query := url.Values{"limit": {"100"}, "status": {"all"}}
	if customer != "" {
		query.Set("customer", customer)
	}
	for {
		var page evidence.List[*sdk.Subscription]
		if err := r.getFor(ctx, b, "subscription_read", "/v1/subscriptions", query, &page); err != nil {
			return nil, err
		}
		for _, s := range page.Data {
			if s.Customer == nil || s.Items == nil || unstarted(s.Status) {
				continue
			}
			if customer != "" && s.Customer.ID != customer {
				continue
			}
			for s.Items.HasMore && len(s.Items.Data) > 0 {
				var items evidence.List[*sdk.SubscriptionItem]
				rest := url.Values{"limit": {"100"}, "subscription": {s.ID}, "starting_after": {s.Items.Data[len(s.Items.Data)-1].ID}}
				if err := r.get(ctx, b, "subscription_read", "/v1/subscription_items", rest, &items); err != nil {
					return nil, err
				}
				s.Items.Data, s.Items.HasMore = append(s.Items.Data, items.Data...), items.HasMore
			}
			all = append(all, expectations(s))
			if customer != "" {
				r.keep(s.ID, s)
			}
		}
		if !page.HasMore || len(page.Data) == 0 {
			return all, nil
		}
		query.Set("starting_after", page.Data[len(page.Data)-1].ID)
	}
}

// endedAlone returns when the line's subscription has ended, if that is in the minute of the line's end, and no other
// subscription of the customer can bill the meter for that minute. Otherwise it returns zero.
func (r *invoices) endedAlone(ctx context.Context, b *feeds.Budget, s *sdk.Subscription, l *feeds.Line) (time.Time, error) {
	if s.EndedAt == 0 || !minute(s.EndedAt).Equal(l.End) {
		return time.Time{}, nil
	}
	all, err := r.Subscriptions(ctx, l.Customer, b)
	if err != nil {
		return time.Time{}, err
	}
	hasMeter := func(item feeds.SubscriptionItem) bool { return item.MeterID == l.MeterID }
	mayBill := func(other feeds.Subscription) bool {
		hasBegun := other.Started.Before(l.End.Add(time.Minute))
		wasOver := !other.Ended.IsZero() && other.Ended.Before(l.End)
		return other.ID != s.ID && hasBegun && !wasOver && slices.ContainsFunc(other.Items, hasMeter)
	}
	if slices.ContainsFunc(all, mayBill) {
		return time.Time{}, nil
	}
	return time.Unix(s.EndedAt, 0).UTC(), nil
}

// expectations returns what a subscription says about the customer's invoices.
func expectations(s *sdk.Subscription) feeds.Subscription {
	out := feeds.Subscription{
		ID: s.ID, Customer: s.Customer.ID, Started: time.Unix(s.StartDate, 0),
		KeepsRemoved: s.BillingMode != nil && s.BillingMode.Type == sdk.SubscriptionBillingModeTypeFlexible,
	}
	out.CollectionPaused = s.PauseCollection != nil
	out.Uncollected = s.Status == sdk.SubscriptionStatusUnpaid
	if s.EndedAt > 0 {
		out.Ended = time.Unix(s.EndedAt, 0)
	}
	if s.TrialEnd > 0 {
		out.Trial = feeds.Span{Start: time.Unix(s.TrialStart, 0), End: time.Unix(s.TrialEnd, 0)}
	}
	latest := s.TrialEnd
	out.Items = slices.Grow(out.Items, len(s.Items.Data))
	for _, it := range s.Items.Data {
		item := feeds.SubscriptionItem{Period: feeds.Span{Start: time.Unix(it.CurrentPeriodStart, 0), End: time.Unix(it.CurrentPeriodEnd, 0)}}
		item.ID = it.ID
		item.Free = isFree(it.Price)
		if it.Created > 0 {
			item.Added = time.Unix(it.Created, 0)
		}
		if it.Price != nil && it.Price.Recurring != nil {
			item.MeterID = interned(it.Price.Recurring.Meter)
			item.Price = interned(it.Price.ID)
		}
		out.Plan = append(out.Plan, planOf(it.Price)...)
		if item.MeterID != "" && pausesCollectionAt(s, it.CurrentPeriodEnd) {
			out.Uncollected = true
		}
		out.Items, latest = append(out.Items, item), max(latest, it.CurrentPeriodStart)
	}
	if s.Status == sdk.SubscriptionStatusPaused { // only events say since when, and tell of earlier pauses
		out.Pause = feeds.Span{Start: time.Unix(latest, 0), End: time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)}
	}
	return out
}

// planOf returns the ids by which a seller may name the plan of a price. Its product comes first, since that outlasts it.
func planOf(p *sdk.Price) []string {
	switch {
	case p == nil:
		return nil
	case p.Product == nil:
		return []string{interned(p.ID)}
	}
	return []string{interned(p.Product.ID), interned(p.ID)}
}
