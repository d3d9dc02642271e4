package stage

import (
	"net/http"
	"net/url"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/trial/localhttp"
)

// Key is the sandbox's live key.
const Key = "sk_live_weir"

// Stripe is the sandbox, as the application that sells subscriptions uses it.
type Stripe struct{ *sandbox.Sandbox }

// Seller returns the application's client.
func (s Stripe) Seller() localhttp.Stripe { return localhttp.Stripe{Handler: s.Handler(), Key: Key} }

// Call makes a request, and reads its response into result.
func (s Stripe) Call(method, path string, form url.Values, result any) error {
	return s.Seller().Call(method, path, form, result)
}

// Line is what a finalized invoice charges for a price and a period.
type Line struct {
	Invoice, Customer string
	Price             string    // "" for an invoice item that shows none
	Start, End        time.Time // as shown
	Cents, Quantity   int64
}

// page is a page of a list.
type page[T any] struct {
	Data    []T
	HasMore bool `json:"has_more"`
}

// Finalized returns the lines of all finalized invoices for past usage, with the tiers of a price added up.
func (s Stripe) Finalized() (all []*Line, err error) {
	query := url.Values{"limit": {"100"}}
	type invoice struct {
		ID, Customer, Status string
		Reason               string `json:"billing_reason"`
	}
	for invoices := (page[invoice]{HasMore: true}); invoices.HasMore; {
		if err := s.Call(http.MethodGet, "/v1/invoices", query, &invoices); err != nil {
			return nil, err
		}
		for _, in := range invoices.Data {
			if query.Set("starting_after", in.ID); in.Status == "draft" || in.Reason == "subscription_create" {
				continue
			}
			var lines page[struct {
				Amount, Quantity int64
				Period           struct{ Start, End int64 }
				Pricing          struct {
					Details struct{ Price string } `json:"price_details"`
				}
			}]
			if err := s.Call(http.MethodGet, "/v1/invoices/"+in.ID+"/lines", url.Values{"limit": {"100"}}, &lines); err != nil {
				return nil, err
			}
			byPrice := map[string]*Line{}
			for _, l := range lines.Data {
				price := l.Pricing.Details.Price
				if byPrice[price] == nil {
					byPrice[price] = &Line{
						Invoice: in.ID, Customer: in.Customer, Price: price,
						Start: time.Unix(l.Period.Start, 0).UTC(), End: time.Unix(l.Period.End, 0).UTC(),
					}
					all = append(all, byPrice[price])
				}
				byPrice[price].Cents += l.Amount
				byPrice[price].Quantity += l.Quantity
			}
		}
	}
	return all, nil
}
