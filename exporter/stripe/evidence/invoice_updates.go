package evidence

import (
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/internal/api"
	"github.com/weir-relay/weir/invoice"
)

// updateJSON is an event of the type customer.subscription.updated. If an item has changed, it has all previous items.
type updateJSON struct {
	ID      string `json:"id"`
	Created int64  `json:"created"`
	Data    struct {
		Object   subscriptionJSON `json:"object"`
		Previous struct {
			Items listJSON[itemJSON] `json:"items"`
		} `json:"previous_attributes"`
	} `json:"data"`
}

// Updates tells package invoice when meters got and lost their prices, a page at a time.
func (r *invoices) Updates(ctx context.Context, since time.Time, page string, b *invoice.Budget,
	note func(event, subscription string, at time.Time, priced map[string]bool),
) (next string, err error) {
	query := pageAfter(page, url.Values{"type": {"customer.subscription.updated"}, "created[gte]": {unix(since)}})
	var list listJSON[updateJSON]
	err = r.get(ctx, b, "event_read", "/v1/events", query, &list)
	if page != "" && api.Unknown(err) {
		return r.Updates(ctx, since, "", b, note) // the page's event has expired
	}
	if err != nil {
		return "", err
	}
	for _, e := range list.Data {
		note(e.ID, e.Data.Object.ID, second(e.Created), e.priced())
		if list.HasMore {
			next = e.ID
		}
	}
	return next, nil
}

// priced returns the meters that got a price or lost their last one, or the meter "" if the event lacks some prices.
func (e *updateJSON) priced() map[string]bool {
	before := e.Data.Previous.Items
	after := e.Data.Object.Items
	if before.Data == nil {
		return nil
	}
	changed := map[string]bool{}
	for _, it := range slices.Concat(before.Data, after.Data) {
		if it.Price.ID == "" || before.HasMore || after.HasMore {
			return map[string]bool{"": false}
		}
		meter := it.Price.Recurring.Meter
		same := func(other itemJSON) bool { return other.Price.Recurring.Meter == meter }
		if has := slices.ContainsFunc(after.Data, same); meter != "" && has != slices.ContainsFunc(before.Data, same) {
			changed[meter] = has
		}
	}
	return changed
}
