package fromstripe

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

// chargeJSON is an invoice item or an invoice.
type chargeJSON struct {
	lineJSON
	Reason  string `json:"billing_reason"`
	Created int64  `json:"created"` // of an invoice
	Date    int64  `json:"date"`    // of an item
}

// Dropped tells package periods whether a replaced price has left neither an invoice item nor an invoice. An event
// doesn't show its request's proration_behavior. A key that may not read invoices can't tell.
func (r subscriptions) Dropped(ctx context.Context, customer, subscription, price string, begins, ends time.Time,
	spend func() error,
) (bool, error) {
	const slack = 30 * time.Second // between a change and what it creates
	mayBill := func(c chargeJSON) bool {
		shown := c.Pricing.Details.Price
		atChange := second(max(c.Created, c.Date)).Sub(ends).Abs() <= slack
		return shown == price || c.Reason == thresholdInvoice || shown == "" && atChange
	}
	query := url.Values{"customer": {customer}, "created[gt]": {evidence.QueryTime(begins)}, "created[lt]": {evidence.QueryTime(ends.Add(slack))}}
	for _, path := range []string{"/v1/invoiceitems", "/v1/invoices"} {
		if err := spend(); err != nil {
			return false, err
		}
		list, err := evidence.Page[chargeJSON](ctx, r.records, path, query, "")
		if api.Unknown(err) || api.Refused(err, http.StatusForbidden) {
			return false, nil
		}
		if err != nil || list.HasMore || slices.ContainsFunc(list.Data, mayBill) {
			return false, err
		}
		query.Set("subscription", subscription) // only invoices have that filter
	}
	return true, nil
}
