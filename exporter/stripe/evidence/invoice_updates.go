package evidence

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/exporter/stripe/internal/api"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/invoice"
)

const (
	updated  = "customer.subscription.updated"
	paused   = "customer.subscription.paused"
	resumed  = "customer.subscription.resumed"
	deleted  = "customer.subscription.deleted" // a debt may wait for its line
	voided   = "invoice.voided"
	credited = "credit_note.created"
)

// updateJSON is an event of one of those types. If an item has changed, it has all previous items.
type updateJSON struct {
	ID      string `json:"id"`
	Type    string `json:"type"`
	Created int64  `json:"created"`
	Data    struct {
		Object struct {
			subscriptionJSON
			Invoice string `json:"invoice"` // of a credit note
		} `json:"object"`
		Previous subscriptionJSON `json:"previous_attributes"`
	} `json:"data"`
}

// Updates tells package invoice which terms have ended and which invoices have changed, a page at a time.
func (r *invoices) Updates(ctx context.Context, since time.Time, page string, b *invoice.Budget,
) (all []settle.Update, next string, err error) {
	query := url.Values{"types[]": {updated, paused, resumed, deleted, voided, credited}, "created[gte]": {unix(since)}}
	var list listJSON[updateJSON]
	err = r.get(ctx, b, "event_read", "/v1/events", pageAfter(page, query), &list)
	if page != "" && api.Unknown(err) {
		return r.Updates(ctx, since, "", b) // the page's event has expired
	}
	for _, e := range list.Data {
		u := settle.Update{Event: e.ID, Customer: e.Data.Object.Customer, At: second(e.Created)}
		switch e.Type {
		case voided, credited:
			u.Invoice = cmp.Or(e.Data.Object.Invoice, e.Data.Object.ID)
		case paused:
			u.Ended = []settle.Term{e.term(settle.ActiveTerm, "")}
		case resumed:
			u.Ended = []settle.Term{e.term(settle.PausedTerm, "")}
		default:
			u.Ended = e.ended()
		}
		all = append(all, u)
		if list.HasMore {
			next = e.ID
		}
	}
	return all, next, err
}

// term returns a term that ends with the event.
func (e *updateJSON) term(kind settle.Kind, meter string) settle.Term {
	t := settle.Term{Subscription: e.Data.Object.ID, Meter: meter, Kind: kind, End: second(e.Created)}
	for _, it := range e.Data.Object.Items.Data {
		if it.Price.Recurring.Meter == meter && meter != "" {
			t.Next = it.Price.ID
		}
	}
	return t
}

// ended returns the terms of the meters whose prices the update has replaced, removed or added.
func (e *updateJSON) ended() (terms []settle.Term) {
	before := e.Data.Previous
	after := e.Data.Object
	unpriced := func(it itemJSON) bool { return it.Price.ID == "" }
	switch {
	case before.Items.Data == nil:
		return nil
	case before.Items.HasMore, after.Items.HasMore,
		slices.ContainsFunc(slices.Concat(before.Items.Data, after.Items.Data), unpriced):
		return []settle.Term{e.term(settle.UnknownTerm, "")}
	case before.Discounts == nil:
		before.Discounts = after.Discounts
	}
	kind := settle.PricedTerm
	if cmp.Or(before.Status, after.Status) == sdk.SubscriptionStatusTrialing {
		kind = settle.TrialTerm
	}
	priced := map[string]bool{"": true}
	for _, old := range before.Items.Data {
		priced[old.Price.Recurring.Meter] = true
		kept := func(it itemJSON) bool { return it.ID == old.ID && it.Price.ID == old.Price.ID }
		if old.Price.Recurring.Meter == "" || slices.ContainsFunc(after.Items.Data, kept) {
			continue
		}
		t := e.term(kind, old.Price.Recurring.Meter)
		t.Price = old.Price.ID
		t.Start = minute(cmp.Or(old.Start, before.Start, after.Start))
		t.PeriodEnd = second(cmp.Or(old.End, before.End, after.End))
		t.Discounts = idsOf(append(slices.Concat(before.Discounts, old.Discounts), before.Discount))
		terms = append(terms, t)
	}
	for _, it := range after.Items.Data {
		if !priced[it.Price.Recurring.Meter] {
			terms = append(terms, e.term(settle.UnpricedTerm, it.Price.Recurring.Meter))
		}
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
