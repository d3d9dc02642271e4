package evidence

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/internal/api"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/invoice"
)

const (
	updated = "customer.subscription.updated"
	paused  = "customer.subscription.paused"
	resumed = "customer.subscription.resumed"
)

// updateJSON is an event that updates, pauses or resumes a subscription. If an item has changed, it has all
// previous items.
type updateJSON struct {
	ID      string `json:"id"`
	Type    string `json:"type"`
	Created int64  `json:"created"`
	Data    struct {
		Object   subscriptionJSON `json:"object"`
		Previous subscriptionJSON `json:"previous_attributes"`
	} `json:"data"`
}

// Updates tells package invoice when prices and pauses began and ended, a page at a time.
func (r *invoices) Updates(ctx context.Context, since time.Time, page string, b *invoice.Budget,
	note func(settle.Update),
) (next string, err error) {
	query := pageAfter(page, url.Values{"types[]": {updated, paused, resumed}, "created[gte]": {unix(since)}})
	var list listJSON[updateJSON]
	err = r.get(ctx, b, "event_read", "/v1/events", query, &list)
	if page != "" && api.Unknown(err) {
		return r.Updates(ctx, since, "", b, note) // the page's event has expired
	}
	if err != nil {
		return "", err
	}
	for _, e := range list.Data {
		u := settle.Update{Event: e.ID, Subscription: e.Data.Object.ID, At: second(e.Created)}
		if e.Type == paused || e.Type == resumed {
			u.Paused = new(e.Type == paused)
		} else {
			u.Priced = e.priced()
			u.Ended = e.ended()
		}
		note(u)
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

// ended returns the terms of the metered prices that the update has replaced or removed.
func (e *updateJSON) ended() (terms []settle.Term) {
	before := e.Data.Previous
	after := e.Data.Object
	if before.Discounts == nil {
		before.Discounts = after.Discounts
	}
	for _, old := range before.Items.Data {
		kept := func(it itemJSON) bool { return it.ID == old.ID && it.Price.ID == old.Price.ID }
		if old.Price.Recurring.Meter == "" || slices.ContainsFunc(after.Items.Data, kept) {
			continue
		}
		t := settle.Term{
			Meter:     old.Price.Recurring.Meter,
			Price:     old.Price.ID,
			Start:     minute(cmp.Or(old.Start, before.Start, after.Start)),
			End:       second(e.Created),
			PeriodEnd: second(cmp.Or(old.End, before.End, after.End)),
			Discounts: idsOf(append(slices.Concat(before.Discounts, old.Discounts), before.Discount)),
		}
		for _, it := range after.Items.Data {
			if it.Price.Recurring.Meter == t.Meter {
				t.Next = it.Price.ID
			}
		}
		terms = append(terms, t)
	}
	return terms
}

// Pending tells package invoice whether an invoice item that may bill a term's usage waits for an invoice.
func (r *invoices) Pending(ctx context.Context, customer string, t settle.Term, b *invoice.Budget) (bool, error) {
	var items listJSON[lineJSON]
	query := url.Values{"customer": {customer}, "pending": {"true"}, "limit": {"100"}}
	err := r.get(ctx, b, "invoice_read", "/v1/invoiceitems", query, &items)
	return items.HasMore || slices.ContainsFunc(items.Data, func(it lineJSON) bool {
		return it.Pricing.Details.Price == t.Price || minute(it.Period.End).Equal(t.End.Truncate(time.Minute))
	}), err
}
