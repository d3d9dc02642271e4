package fromstripe

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"slices"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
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
func (r *invoices) Updates(ctx context.Context, since time.Time, page string, b *feeds.Budget,
) (all []settle.Update, next string, err error) {
	query := url.Values{"types[]": {updated, paused, resumed, deleted, voided, credited}, "created[gte]": {evidence.QueryTime(since)}}
	var list evidence.List[updateJSON]
	err = r.get(ctx, b, "event_read", "/v1/events", evidence.PageAfter(page, query), &list)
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

// pendingJSON is an invoice item that no invoice has yet.
type pendingJSON struct {
	lineJSON
	Date   int64 `json:"date"`
	Parent struct {
		Details parentJSON `json:"subscription_details"`
	} `json:"parent"`
}

// Pending tells package invoice whether an invoice item with a term's usage waits for an invoice. A term with a price
// was ended by a change of that price, and any item that may be its own counts. For a term without one, the items must
// show that they bill its meter and its time.
func (r *invoices) Pending(ctx context.Context, customer string, t settle.Term, b *feeds.Budget) (settle.ItemState, error) {
	var list evidence.List[pendingJSON]
	query := url.Values{"customer": {customer}, "pending": {"true"}, "limit": {"100"}}
	err := r.get(ctx, b, "invoice_read", "/v1/invoiceitems", query, &list)
	if err != nil {
		return settle.NoItem, err
	}
	var items []pendingJSON
	switch {
	case t.Price == "":
		items, err = r.covering(ctx, b, list.Data, t)
	case list.HasMore:
		return settle.ItemPending, nil
	default:
		items = slices.DeleteFunc(list.Data, func(it pendingJSON) bool {
			return it.Pricing.Details.Price != t.Price && !minute(it.Period.End).Equal(t.End.Truncate(time.Minute))
		})
	}
	if err != nil || len(items) == 0 {
		return settle.NoItem, err
	}

	// The invoice of an update may leave earlier items pending, but a renewal takes them all.
	created := t.End
	for _, it := range items {
		if second(it.Date).After(created) {
			created = second(it.Date)
		}
	}
	state := settle.ItemPending
	query = url.Values{"subscription": {t.Subscription}, "created[gte]": {evidence.QueryTime(created.Add(invoiceLag))}}
	err = r.each(ctx, b, query, func(in *invoiceJSON) error {
		if in.Reason == string(sdk.InvoiceBillingReasonSubscriptionCycle) {
			state = settle.ItemOmitted
		}
		return nil
	})
	return state, err
}

// covering returns the items that bill a term's meter, if their periods together have all of its time.
func (r *invoices) covering(ctx context.Context, b *feeds.Budget, all []pendingJSON, t settle.Term) ([]pendingJSON, error) {
	slices.SortFunc(all, func(a, b pendingJSON) int { return cmp.Compare(a.Period.Start, b.Period.Start) })
	var items []pendingJSON
	coveredUntil := t.Start
	for _, it := range all {
		period := settle.Span{Start: minute(it.Period.Start), End: minute(it.Period.End)}
		ofSubscription := settle.MayMatch(it.Parent.Details.Subscription, t.Subscription)
		if !period.Has(coveredUntil) || !ofSubscription || it.Pricing.Details.Price == "" {
			continue
		}
		price, err := r.price(ctx, b, &feeds.Line{Subscription: t.Subscription, Price: it.Pricing.Details.Price})
		if err != nil && !errors.Is(err, errDeletedPrice) {
			return nil, err
		}
		if price.MeterID != t.Meter {
			continue
		}
		items = append(items, it)
		coveredUntil = period.End
		if !coveredUntil.Before(t.End) {
			return items, nil
		}
	}
	return nil, nil
}
