package fromstripe

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unique"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

// Subscriptions returns a reader of the account's subscriptions.
func (r *Records) Subscriptions() periods.Provider {
	if r.Mode() == "test" {
		return clocked{subscriptions{r}}
	}
	return subscriptions{r}
}

type subscriptions struct{ *Records }

// clocked reads an account that can have test clocks. Stripe lists their subscriptions only by customer or by clock.
type clocked struct{ subscriptions }

// OfCustomer tells package periods a customer's subscriptions. Those of a test clock fit on one page.
func (r clocked) OfCustomer(ctx context.Context, customer string) ([]periods.Subscription, error) {
	found, _, err := r.list(ctx, url.Values{"customer": {customer}}, "")
	if api.Unknown(err) {
		return nil, nil
	}
	return found, err
}

// permitted marks an error as periods.ErrDenied if the key is valid, but lacks a permission.
func permitted(err error, permission string) error {
	if api.Refused(err, http.StatusForbidden) {
		return fmt.Errorf("%w: %s %s", periods.ErrDenied, feeds.ErrPermission.Error(), permission)
	}
	return err
}

// Meters implements periods.Provider.
func (r subscriptions) Meters(ctx context.Context) (map[string]string, error) {
	meters, err := r.account.KnownMeters(ctx)
	ids := map[string]string{}
	for event, m := range account.ByEvent(meters) {
		ids[event] = m.ID
	}
	return ids, permitted(err, "billing_meter_read")
}

// List implements periods.Provider.
func (r subscriptions) List(ctx context.Context, after string) (found []periods.Subscription, next string, err error) {
	return r.list(ctx, url.Values{}, after)
}

func (r subscriptions) list(ctx context.Context, query url.Values, after string,
) (found []periods.Subscription, next string, err error) {
	list, err := evidence.Page[subscriptionJSON](ctx, r.records, "/v1/subscriptions", query, after)
	for i := 0; i < len(list.Data) && err == nil; i++ {
		err = r.complete(ctx, &list.Data[i])
		found = append(found, list.Data[i].state())
	}
	if list.HasMore {
		next = list.Data[len(list.Data)-1].ID
	}
	return found, next, permitted(err, "subscription_read")
}

// Get implements periods.Provider.
func (r subscriptions) Get(ctx context.Context, id string) (periods.Subscription, error) {
	var s subscriptionJSON
	err := r.Fetch(ctx, "read subscription "+id, sdk.FormatURLPath("/v1/subscriptions/%s", id), nil, &s)
	if api.Refused(err, http.StatusNotFound) {
		return periods.Subscription{ID: id}, nil
	}
	if err == nil {
		err = r.complete(ctx, &s)
	}
	return s.state(), permitted(err, "subscription_read")
}

// complete reads the items that a subscription doesn't embed.
func (r subscriptions) complete(ctx context.Context, s *subscriptionJSON) error {
	if err := r.CheckMode("a subscription", s.Live); err != nil {
		return err
	}
	for s.Items.HasMore && len(s.Items.Data) > 0 {
		more, err := evidence.Page[itemJSON](ctx, r.records, "/v1/subscription_items", url.Values{"subscription": {s.ID}}, s.Items.Data[len(s.Items.Data)-1].ID)
		if err != nil {
			return err
		}
		s.Items.Data, s.Items.HasMore = append(s.Items.Data, more.Data...), more.HasMore
	}
	return nil
}

// Changes implements periods.Provider.
func (r subscriptions) Changes(ctx context.Context, since time.Time, after string) (found []periods.Subscription, next string, err error) {
	query := url.Values{"created[gte]": {evidence.QueryTime(since)}}
	for i, change := range []string{"created", "updated", "deleted", "paused", "resumed"} {
		query.Set(fmt.Sprintf("types[%d]", i), "customer.subscription."+change)
	}
	query.Set("types[5]", "billing.meter.created")
	query.Set("types[6]", "billing.meter.reactivated")
	query.Set("types[7]", "customer.deleted")
	list, err := evidence.Page[eventJSON](ctx, r.records, "/v1/events", query, after)
	newMeter := false
	for _, e := range list.Data {
		if strings.HasPrefix(e.Type, "billing.meter.") {
			newMeter = true
			continue
		}
		if e.Type == "customer.deleted" {
			found = append(found, periods.Subscription{Customer: e.Data.Object.ID, At: second(e.Created), CustomerDeleted: true})
			continue
		}
		s := e.Data.Object.state()
		s.At = second(e.Created)
		found = append(found, s)
	}
	if list.HasMore {
		next = list.Data[len(list.Data)-1].ID
	}
	if newMeter { // it may have taken another one's event name
		_, _ = r.account.Meters(ctx) // if this fails, the hourly listing tells
	}
	return found, next, permitted(err, "event_read")
}

// eventJSON is an event about a subscription.
type eventJSON struct {
	ID      string `json:"id"`
	Type    string `json:"type"`
	Created int64  `json:"created"`
	Data    struct {
		Object subscriptionJSON `json:"object"`
	} `json:"data"`
}

// subscriptionJSON is a subscription. An event keeps the API version of its creation, and before 2025-03-31 the period is
// on the subscription instead of its items.
type subscriptionJSON struct {
	sdk.APIResource
	periodJSON
	ID       string                 `json:"id"`
	Customer string                 `json:"customer"`
	Status   sdk.SubscriptionStatus `json:"status"`
	Live     bool                   `json:"livemode"`
	Created  int64                  `json:"created"`
	CancelAt int64                  `json:"cancel_at"`
	EndedAt  int64                  `json:"ended_at"`
	TrialEnd int64                  `json:"trial_end"`
	Mode     *struct {
		Type string `json:"type"`
	} `json:"billing_mode"`
	Items     evidence.List[itemJSON] `json:"items"`
	Discounts []*sdk.Discount         `json:"discounts"`
	Discount  *sdk.Discount           `json:"discount"` // before 2025-03-31
}

type periodJSON struct {
	Start int64 `json:"current_period_start"`
	End   int64 `json:"current_period_end"`
}

type itemJSON struct {
	periodJSON
	ID      string `json:"id"`
	Created int64  `json:"created"`
	Price   struct {
		ID        string `json:"id"`
		Recurring struct {
			Meter string `json:"meter"`
		} `json:"recurring"`
	} `json:"price"`
	Discounts []*sdk.Discount `json:"discounts"`
}

// unstarted reports whether a subscription's first payment is missing. It bills no usage unless it becomes active, and
// then from its start.
func unstarted(s sdk.SubscriptionStatus) bool {
	return s == sdk.SubscriptionStatusIncomplete || s == sdk.SubscriptionStatusIncompleteExpired
}

func second(unix int64) time.Time { return time.Unix(unix, 0).UTC() }

func (s *subscriptionJSON) state() periods.Subscription {
	state := periods.Subscription{ID: s.ID, Customer: s.Customer, Partial: s.Items.HasMore}
	if s.Mode != nil {
		state.Flexible = new(s.Mode.Type == "flexible")
	}
	for _, it := range s.Items.Data {
		p := cmp.Or(it.periodJSON, s.periodJSON)
		if state.Partial = state.Partial || it.Price.ID == "" || p.End == 0; it.Price.Recurring.Meter == "" {
			continue
		}
		// An item that is added later bills from then on. Those of a backdated subscription bill from its start.
		if it.Created > s.Created+1 {
			p.Start = max(p.Start, it.Created)
		}
		p.End = min(p.End, cmp.Or(s.EndedAt, s.CancelAt, p.End))
		if unstarted(s.Status) { // a period without length also takes back one that was learnt before
			p.End = p.Start
		}
		state.Items = append(state.Items, periods.Item{
			ID: it.ID, Price: interned(it.Price.ID), Meter: interned(it.Price.Recurring.Meter),
			Added: second(it.Created), Begins: second(p.Start), Ends: second(p.End),
			AfterTrial: p.Start == s.TrialEnd,
		})
	}
	state.Items = slices.Clone(state.Items) // without spare room: a round may hold those of all customers
	return state
}

// interned returns an id that many subscriptions have, in memory that they share.
func interned(id string) string { return unique.Make(id).Value() }
