package sandbox

import (
	"bytes"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"time"

	v1 "github.com/weir-relay/weir/exporter/stripe/sandbox/internal/v1"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// invoicingEndpoints returns the endpoints of prices, subscriptions, invoices and their events, by pattern.
func invoicingEndpoints() map[string]endpoint {
	endpoints := map[string]endpoint{}
	for pattern, handle := range map[string]func(*wire.Call) *wire.Response{
		"POST /v1/products":   v1.CreateProduct,
		"POST /v1/coupons":    v1.CreateCoupon,
		"POST /v1/prices":     v1.CreatePrice,
		"GET /v1/prices":      v1.ListPrices,
		"GET /v1/prices/{id}": v1.GetPrice,

		"DELETE /v1/plans/{id}":     v1.DeletePlan,
		"DELETE /v1/customers/{id}": v1.DeleteCustomer,
		"POST /v1/invoiceitems":     v1.CreateInvoiceItem,
		"GET /v1/invoiceitems":      v1.ListInvoiceItems,

		"POST /v1/subscriptions":             v1.CreateSubscription,
		"GET /v1/subscriptions":              v1.ListSubscriptions,
		"GET /v1/subscriptions/{id}":         v1.GetSubscription,
		"POST /v1/subscriptions/{id}":        v1.UpdateSubscription,
		"DELETE /v1/subscriptions/{id}":      v1.CancelSubscription,
		"POST /v1/subscriptions/{id}/pause":  v1.PauseSubscription,
		"POST /v1/subscriptions/{id}/resume": v1.ResumeSubscription,

		"POST /v1/subscription_items":        v1.CreateItem,
		"GET /v1/subscription_items":         v1.ListItems,
		"GET /v1/subscription_items/{id}":    v1.Item,
		"POST /v1/subscription_items/{id}":   v1.Item,
		"DELETE /v1/subscription_items/{id}": v1.Item,

		"GET /v1/invoices":                          v1.ListInvoices,
		"GET /v1/invoices/{id}":                     v1.Invoice(""),
		"GET /v1/invoices/{id}/lines":               v1.ListLines,
		"POST /v1/invoices/{id}/finalize":           v1.Invoice(invoicing.Open),
		"POST /v1/invoices/{id}/pay":                v1.Invoice(invoicing.Paid),
		"POST /v1/invoices/{id}/void":               v1.Invoice(invoicing.Void),
		"POST /v1/invoices/{id}/mark_uncollectible": v1.Invoice(invoicing.Uncollectible),

		"POST /v1/credit_notes": v1.CreateCreditNote,

		"GET /v1/events":      v1.ListChanges,
		"GET /v1/events/{id}": v1.GetChange,
	} {
		endpoints[pattern] = endpoint{version: 1, handle: func(c *wire.Call) (r *wire.Response) {
			c.Books.At(c.Now(), func() { r = handle(c) })
			var indented bytes.Buffer
			if c.Books.FullReplies && json.Indent(&indented, r.Body, "", "  ") == nil {
				r.Body = indented.Bytes()
			}
			return r
		}}
	}
	return endpoints
}

// permission returns the name of the permission that a request to one of those endpoints needs, or "" for any other.
func permission(r *http.Request) string {
	resource, _, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, "/v1/"), "/")
	name := map[string]string{
		"products": "product", "prices": "plan", "subscriptions": "subscription", "subscription_items": "subscription",
		"invoices": "invoice", "invoiceitems": "invoice", "coupons": "coupon", "events": "event",
		"credit_notes": "credit_note",
	}[resource]
	switch {
	case name == "":
		return ""
	case r.Method == http.MethodGet:
		return name + "_read"
	}
	return name + "_write"
}

// Reads returns how many GET requests with a valid key the API has received since the last Reset. Stripe limits them.
func (s *Sandbox) Reads() int {
	n := 0
	for _, a := range s.allAccounts() {
		n += int(a.reads.Load())
	}
	return n
}

// ClosePeriod moves the clock past the end of every subscription's current period, and finalizes the invoices.
func (s *Sandbox) ClosePeriod() {
	for _, k := range s.keys { // an account, with Config.Subscribed, otherwise exists only after its first request
		s.account(metering.Scope{Account: k.Account, Live: strings.Contains(k.Secret, "_live_")})
	}
	times := []time.Time{s.Now()}
	for _, a := range s.allAccounts() {
		a.books.At(times[0], func() { times = append(times, a.books.Closes()) })
	}
	s.Advance(slices.MaxFunc(times, time.Time.Compare).Sub(times[0]))
	for _, a := range s.allAccounts() {
		a.books.At(s.Now(), a.books.FinalizeDrafts)
	}
}
