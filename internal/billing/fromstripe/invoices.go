package fromstripe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/shopspring/decimal"
	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

// InvoiceFeed returns a reader of the account's invoices. It keeps the prices and subscriptions that it reads, so take a new
// one for each comparison. It isn't safe for concurrent use.
func (r *Records) InvoiceFeed() feeds.Feed {
	return &invoices{
		Records: r, prices: map[string]feeds.Price{}, subscriptions: map[string]*sdk.Subscription{},
		denied: map[string]error{}, rates: map[string]rated{}, inheriting: map[string]bool{},
	}
}

type invoices struct {
	*Records
	prices        map[string]feeds.Price
	subscriptions map[string]*sdk.Subscription
	denied        map[string]error // by permission; such a request isn't made again
	rates         map[string]rated // by price and currency
	inheriting    map[string]bool  // the customers whose invoices had discounts, which may be their own
	latest        *invoiceJSON     // that was read by its id
}

// get makes a request that needs a permission.
func (r *invoices) get(ctx context.Context, b *feeds.Budget, permission, path string, query url.Values, into sdk.LastResponseSetter) error {
	if err := r.denied[permission]; err != nil {
		return err
	}
	if err := b.Spend(); err != nil {
		return err
	}
	err := r.Fetch(ctx, "read "+path, path, query, into)
	if refused, ok := errors.AsType[*api.RefusedError](err); ok && refused.Status == http.StatusForbidden {
		err = fmt.Errorf("%w %s: %w", feeds.ErrPermission, permission, refused)
		err = &permissionError{error: err, request: path + "?" + query.Encode()}
		r.denied[permission] = err
	}
	return err
}

// permissionError names the request that Stripe has refused, for StillRefuses.
type permissionError struct {
	error
	request string
}

func (e *permissionError) Unwrap() error   { return e.error }
func (e *permissionError) Request() string { return e.request }

// StillRefuses repeats a request, and reports whether the key still lacks the permission.
func (r *invoices) StillRefuses(ctx context.Context, request string) bool {
	path, encoded, _ := strings.Cut(request, "?")
	query, err := url.ParseQuery(encoded)
	if err != nil || !strings.HasPrefix(path, "/v1/") { // it was stored, and must not lead the key to another host
		return false
	}
	return api.Refused(r.Fetch(ctx, "read "+path, path, query, &sdk.APIResource{}), http.StatusForbidden)
}

// getFor is get for a list that may name a customer. If Stripe no longer knows the customer, it takes that filter out
// of the query, so the caller must check each object.
func (r *invoices) getFor(ctx context.Context, b *feeds.Budget, permission, path string, query url.Values,
	into sdk.LastResponseSetter,
) error {
	err := r.get(ctx, b, permission, path, query, into)
	if !api.Unknown(err) || !query.Has("customer") {
		return err
	}
	query.Del("customer")
	return r.get(ctx, b, permission, path, query, into)
}

// each calls do for the finalized invoices of a list, newest first.
func (r *invoices) each(ctx context.Context, b *feeds.Budget, query url.Values, do func(*invoiceJSON) error) error {
	query.Set("limit", "100")
	for {
		var page evidence.List[invoiceJSON]
		if err := r.getFor(ctx, b, "invoice_read", "/v1/invoices", query, &page); err != nil {
			return err
		}
		for i := range page.Data {
			if in := &page.Data[i]; in.Status != string(sdk.InvoiceStatusDraft) {
				if err := do(in); err != nil {
					return err
				}
			}
		}
		if !page.HasMore || len(page.Data) == 0 {
			return nil
		}
		query.Set("starting_after", page.Data[len(page.Data)-1].ID)
	}
}

// complete reads the lines that an invoice doesn't embed.
func (r *invoices) complete(ctx context.Context, b *feeds.Budget, in *invoiceJSON) error {
	if err := r.CheckMode("an invoice", in.Live); err != nil {
		return err
	}
	for in.Lines.HasMore {
		query := url.Values{"limit": {"100"}}
		if n := len(in.Lines.Data); n > 0 {
			query.Set("starting_after", in.Lines.Data[n-1].ID)
		}
		var page evidence.List[lineJSON]
		if err := r.get(ctx, b, "invoice_read", sdk.FormatURLPath("/v1/invoices/%s/lines", in.ID), query, &page); err != nil {
			return err
		}
		in.Lines.Data, in.Lines.HasMore = append(in.Lines.Data, page.Data...), page.HasMore
	}
	return nil
}

// Lines implements feeds.Provider. A line whose price can't be read may be metered, so it is returned as skipped.
func (r *invoices) Lines(ctx context.Context, q feeds.Query, b *feeds.Budget) (lines []feeds.Line, err error) {
	var unpriced error
	add := func(in *invoiceJSON) error {
		if q.Customer != "" && in.Customer != q.Customer {
			return nil
		}
		if err := r.complete(ctx, b, in); err != nil {
			return err
		}
		if len(in.Discounts) > 0 {
			r.inheriting[in.Customer] = true
		}
		metered, err := r.metered(ctx, b, in)
		lines, unpriced = append(lines, metered...), cmp.Or(unpriced, err)
		return nil
	}
	if q.Invoice == "" {
		query := url.Values{"created[gte]": {evidence.QueryTime(q.Since)}}
		if q.Customer != "" {
			query.Set("customer", q.Customer)
		}
		err = r.each(ctx, b, query, add)
		return lines, cmp.Or(err, unpriced)
	}
	var in invoiceJSON
	switch err = r.get(ctx, b, "invoice_read", sdk.FormatURLPath("/v1/invoices/%s", q.Invoice), nil, &in); {
	case err != nil:
	case in.Status == string(sdk.InvoiceStatusDraft):
		err = errors.New("the invoice is still a draft: compare it once it is finalized")
	case q.Customer != "" && in.Customer != q.Customer:
		err = errors.New("the invoice belongs to another customer")
	default:
		err = add(&in)
		r.latest = &in
	}
	return lines, cmp.Or(err, unpriced)
}

// invoice returns a complete invoice.
func (r *invoices) invoice(ctx context.Context, b *feeds.Budget, id string) (*invoiceJSON, error) {
	if r.latest == nil || r.latest.ID != id {
		in := &invoiceJSON{}
		if err := r.get(ctx, b, "invoice_read", sdk.FormatURLPath("/v1/invoices/%s", id), nil, in); err != nil {
			return nil, err
		}
		r.latest = in
	}
	return r.latest, r.complete(ctx, b, r.latest)
}

// metered returns the metered lines of a complete invoice, and as skipped those whose price can't be read.
func (r *invoices) metered(ctx context.Context, b *feeds.Budget, in *invoiceJSON) (lines []feeds.Line, unpriced error) {
	for _, l := range in.merge() {
		price, err := r.price(ctx, b, &l)
		switch {
		case errors.Is(err, errDeletedPrice):
			l.Skip = err.Error()
		case err != nil:
			l.Skip = "its price couldn't be read: " + err.Error()
			unpriced = cmp.Or(unpriced, err)
		case price.MeterID == "":
			continue
		case l.Interim:
			ends, err := r.endsPeriod(ctx, b, &l)
			if l.Interim = !ends; l.Interim {
				l.Skip = cmp.Or(l.Skip,
					"it is a threshold invoice: only the invoice at the end of a period is compared")
			}
			if !unavailable(err) {
				unpriced = cmp.Or(unpriced, err)
			}
		}
		l.MeterID = price.MeterID
		l.DivideBy = price.DivideBy
		l.RoundUp = price.RoundUp
		l.Costless = price.Free != nil && *price.Free
		lines = append(lines, l)
	}
	return append(lines, r.bare(in)...), unpriced
}

// bare returns the invoice items of subscriptions that may bill the usage of a removed price, without showing which.
func (r *invoices) bare(in *invoiceJSON) (lines []feeds.Line) {
	for _, raw := range in.Lines.Data {
		price, known := r.prices[raw.Pricing.Details.Price]
		proration := raw.Parent.Item.Proration || raw.Parent.InvoiceItem.Proration
		shown := raw.mayBeMetered() && (!known || price.MeterID != "" || proration)
		if raw.subscription() != "" && raw.invoiceItem() && !shown {
			l := in.line(&raw)
			l.Item = raw.ID
			l.Start = l.End
			l.Bare = true
			l.Skip = "it is an invoice item without a metered price or a period"
			lines = append(lines, l)
		}
	}
	return lines
}

// unavailable reports whether reading something again would fail again.
func unavailable(err error) bool { return api.Unknown(err) || errors.Is(err, feeds.ErrPermission) }

// endsPeriod reports whether the line of a threshold invoice is the last of its period, by a reset of the anchor.
func (r *invoices) endsPeriod(ctx context.Context, b *feeds.Budget, l *feeds.Line) (bool, error) {
	s, err := r.subscription(ctx, b, l.Subscription)
	if err != nil || minute(s.BillingCycleAnchor).Before(l.End) {
		return false, err
	}
	begins := minute(s.BillingCycleAnchor).Equal(l.End) // a period at the line's end
	if begins && s.BillingThresholds != nil && s.BillingThresholds.ResetBillingCycleAnchor {
		return true, nil
	}
	continues := false
	query := url.Values{"subscription": {l.Subscription}, "created[gte]": {evidence.QueryTime(l.Fixed)}}
	err = r.each(ctx, b, query, func(in *invoiceJSON) error {
		if in.ID == l.Invoice {
			return nil
		}
		err := r.complete(ctx, b, in)
		for _, later := range in.merge() {
			begins = begins || later.InvoiceStart.Equal(l.End)
			continues = continues || later.Price == l.Price && later.Start.Before(l.End)
		}
		return err
	})
	return err == nil && begins && !continues, err
}

func (r *invoices) subscription(ctx context.Context, b *feeds.Budget, id string) (*sdk.Subscription, error) {
	if s := r.subscriptions[id]; s != nil {
		return s, nil
	}
	s := &sdk.Subscription{}
	if err := r.get(ctx, b, "subscription_read", sdk.FormatURLPath("/v1/subscriptions/%s", id), nil, s); err != nil {
		return nil, err
	}
	r.keep(id, s)
	return s, nil
}

// subscriptionsKept bounds the memory of a reader, which needs each only for the lines of one portion of customers.
const subscriptionsKept = 500

func (r *invoices) keep(id string, s *sdk.Subscription) {
	if len(r.subscriptions) >= subscriptionsKept {
		clear(r.subscriptions)
	}
	r.subscriptions[id] = s
}

var errDeletedPrice = errors.New("its price is deleted, and its subscription no longer shows it")

// deletedPrice returns a line's price as its subscription embeds it. Subscribers keep a plan that is deleted.
func (r *invoices) deletedPrice(ctx context.Context, b *feeds.Budget, l *feeds.Line) (*sdk.Price, error) {
	s, err := r.subscription(ctx, b, l.Subscription)
	switch {
	case unavailable(err):
	case err != nil:
		return nil, err
	case s.Items != nil:
		for _, it := range s.Items.Data {
			if it.Price != nil && it.Price.ID == l.Price {
				return it.Price, nil
			}
		}
	}
	return nil, errDeletedPrice
}

func (r *invoices) price(ctx context.Context, b *feeds.Budget, l *feeds.Line) (feeds.Price, error) {
	price, known := r.prices[l.Price]
	if known && (price.Free != nil || price.MeterID == "") {
		return price, nil
	}
	read := &sdk.Price{}
	err := r.get(ctx, b, "plan_read", sdk.FormatURLPath("/v1/prices/%s", l.Price), nil, read)
	if api.Unknown(err) || read.Deleted {
		read, err = r.deletedPrice(ctx, b, l)
	}
	if err != nil {
		return price, err
	}
	if read.Recurring != nil {
		price.MeterID = read.Recurring.Meter
	}
	if t := read.TransformQuantity; t != nil {
		price.DivideBy, price.RoundUp = t.DivideBy, t.Round == sdk.PriceTransformQuantityRoundUp
	}
	price.Free = new(isFree(read))
	r.prices[l.Price] = price
	return price, nil
}

// Terms implements feeds.Provider. It looks for threshold invoices, not for thresholds, which may have been removed.
func (r *invoices) Terms(ctx context.Context, l *feeds.Line, b *feeds.Budget) (terms feeds.Terms, err error) {
	if l.Subscription == "" {
		return terms, nil
	}
	s, err := r.subscription(ctx, b, l.Subscription)
	if err != nil {
		return terms, err
	}
	terms, err = r.trial(ctx, b, s, l)
	if err == nil && !terms.Trial {
		terms.EndedAt, err = r.endedAlone(ctx, b, s, l)
	}
	if err != nil || terms.Trial || l.Total {
		return terms, err
	}
	query := url.Values{
		"subscription": {l.Subscription}, "created[gte]": {evidence.QueryTime(l.Start)}, "created[lte]": {evidence.QueryTime(l.Fixed)},
	}
	err = r.each(ctx, b, query, func(in *invoiceJSON) error {
		if in.Reason != thresholdInvoice || in.ID == l.Invoice {
			return nil
		}
		err := r.complete(ctx, b, in)
		for _, earlier := range in.merge() {
			if earlier.Item == l.Item && earlier.Price == l.Price && earlier.Start.Before(l.End) && earlier.End.After(l.Start) {
				terms.Earlier = append(terms.Earlier, earlier.Quantity)
			}
		}
		return err
	})
	return terms, err
}

// trial returns whether a line is a trial. A subscription shows only one start and one end, however many trials it has
// had. In classic mode those are the first trial's start and the latest one's end, so paid periods may lie between.
// In flexible mode both are the latest one's, so the subscription may have begun with another.
func (r *invoices) trial(ctx context.Context, b *feeds.Budget, s *sdk.Subscription, l *feeds.Line) (feeds.Terms, error) {
	start := minute(s.TrialStart)
	end := minute(s.TrialEnd)
	if s.TrialEnd == 0 || !l.Start.Before(end) {
		return feeds.Terms{}, nil
	}
	inPeriodFrom := func(t time.Time) bool { return !l.Start.After(t) || l.InvoiceStart.Equal(t) }
	if l.End.After(start) {
		inLastPeriod := !l.End.Before(end) || l.End.Equal(minute(s.EndedAt))
		if inPeriodFrom(start) || inLastPeriod {
			return feeds.Terms{Trial: true}, nil
		}
	} else {
		flexible := s.BillingMode != nil && s.BillingMode.Type == sdk.SubscriptionBillingModeTypeFlexible
		if !flexible || !inPeriodFrom(minute(s.StartDate)) {
			return feeds.Terms{}, nil
		}
	}
	in, err := r.invoice(ctx, b, l.Invoice)
	if err != nil {
		return feeds.Terms{}, err
	}
	for _, raw := range in.Lines.Data {
		if raw.Pricing.Details.Price == l.Price && minute(raw.Period.End).Equal(l.End) && raw.Amount > 0 {
			return feeds.Terms{}, nil // a trial charges nothing
		}
	}
	return feeds.Terms{MaybeTrial: true}, nil
}

// Total tells package invoice what Stripe has counted for a customer's meter between two full minutes.
func (r *invoices) Total(ctx context.Context, customer, meterID string, in feeds.Span, b *feeds.Budget,
) (decimal.Decimal, error) {
	query := url.Values{"customer": {customer}, "start_time": {evidence.QueryTime(in.Start)}, "end_time": {evidence.QueryTime(in.End)}}
	path := sdk.FormatURLPath("/v1/billing/meters/%s/event_summaries", meterID)
	var page evidence.SummaryPage
	err := r.get(ctx, b, "billing_meter_event_read", path, query, &page)
	if api.Unknown(err) { // the customer is deleted
		return decimal.Zero, nil
	}
	if err != nil || len(page.Data) == 0 {
		return decimal.Zero, err
	}
	value := page.Data[0].Value // without a grouping window there is only one
	total, ok := payload.ParseDecimal(value.String())
	if !ok {
		return decimal.Zero, fmt.Errorf("stripe: read %s: aggregated_value %s isn't a sum of usage", path, payload.Clip([]byte(value)))
	}
	return total, nil
}
