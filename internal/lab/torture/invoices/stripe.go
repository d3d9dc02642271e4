package invoices

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

const key = "sk_live_weir"

// stripe is the sandbox, as the application that sells subscriptions uses it.
type stripe struct {
	*sandbox.Sandbox
	interval string
	prices   map[offer]string
	meters   map[string]string // by price
}

// offer is what tells prices apart.
type offer struct {
	meter              string
	intervals, version int
}

func newStripe(p *plan, now func() time.Time) *stripe {
	config := sandbox.Config{Clock: now, Invoicing: p.rules, ProcessingDelay: p.lag}
	for _, m := range p.meters {
		formula := sum
		if m.name == last {
			formula = last
		}
		config.Meters = append(config.Meters, sandbox.Meter{EventName: m.name, Formula: formula})
	}
	return &stripe{sandbox.New(config), p.interval, map[offer]string{}, map[string]string{}}
}

// call makes a request, and reads its response into result.
func (s *stripe) call(method, path string, form url.Values, result any) error {
	r := httptest.NewRequest(method, path+"?"+form.Encode(), nil)
	if method == http.MethodPost {
		r = httptest.NewRequest(method, path, strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	r.Header.Set("Authorization", "Bearer "+key)
	w := httptest.NewRecorder()
	if s.Handler().ServeHTTP(w, r); w.Code != http.StatusOK {
		return fmt.Errorf("%s %s: %d %s", method, path, w.Code, w.Body)
	}
	return json.Unmarshal(w.Body.Bytes(), result)
}

// price returns the price of an offer. A unit costs 100 cents, also in each tier, so a line's amount is its exact quantity.
func (s *stripe) price(o offer) (string, error) {
	if id := s.prices[o]; id != "" {
		return id, nil
	}
	form := url.Values{
		"currency": {"usd"}, "product_data[name]": {o.meter}, "recurring[usage_type]": {"metered"}, "recurring[meter]": {"mtr_" + o.meter},
		"recurring[interval]": {s.interval}, "recurring[interval_count]": {fmt.Sprint(o.intervals)},
	}
	cents := map[string]string{"unit_amount": "100"}
	if o.version%2 == 1 {
		cents = map[string]string{
			"billing_scheme": "tiered", "tiers_mode": "graduated",
			"tiers[0][up_to]": "2", "tiers[0][unit_amount]": "100", "tiers[1][up_to]": "inf", "tiers[1][unit_amount]": "100",
		}
	}
	for name, value := range cents {
		form.Set(name, value)
	}
	var price struct{ ID string }
	err := s.call(http.MethodPost, "/v1/prices", form, &price)
	s.prices[o], s.meters[price.ID] = price.ID, o.meter
	return price.ID, err
}

// contract is a customer's subscription at Stripe. Its items are in the order of the subscription's meters.
type contract struct {
	ID    string
	Items struct{ Data []struct{ ID string } }
}

func (s *stripe) subscribe(customer string, sub *subscription, c *contract) error {
	form := url.Values{"customer": {customer}}
	if sub.flexible {
		form.Set("billing_mode[type]", "flexible")
	}
	if first := sub.periods[0]; first.trial {
		form.Set("trial_end", fmt.Sprint(first.end.Unix()))
	}
	for i, m := range sub.meters {
		price, err := s.price(offer{m.name, sub.intervals, 0})
		if err != nil {
			return err
		}
		form.Set(fmt.Sprintf("items[%d][price]", i), price)
	}
	return s.call(http.MethodPost, "/v1/subscriptions", form, c)
}

func (s *stripe) update(c *contract, form url.Values) error {
	return s.call(http.MethodPost, "/v1/subscriptions/"+c.ID, form, c)
}

// billed is what a finalized invoice charges for a price and a period.
type billed struct {
	invoice, customer string
	meter             string    // "" for an invoice item that shows no price
	start, end        time.Time // as shown
	quantity          quantity
}

// page is a page of a list.
type page[T any] struct {
	Data    []T
	HasMore bool `json:"has_more"`
}

// finalized returns the lines of all finalized invoices for past usage, with the tiers of a price added up.
func (s *stripe) finalized() (all []*billed, err error) {
	query := url.Values{"limit": {"100"}}
	type invoice struct {
		ID, Customer, Status string
		Reason               string `json:"billing_reason"`
	}
	for invoices := (page[invoice]{HasMore: true}); invoices.HasMore; {
		if err := s.call(http.MethodGet, "/v1/invoices", query, &invoices); err != nil {
			return nil, err
		}
		for _, in := range invoices.Data {
			if query.Set("starting_after", in.ID); in.Status == "draft" || in.Reason == "subscription_create" {
				continue
			}
			var lines page[struct {
				Amount  quantity
				Period  struct{ Start, End int64 }
				Pricing struct {
					Details struct{ Price string } `json:"price_details"`
				}
			}]
			if err := s.call(http.MethodGet, "/v1/invoices/"+in.ID+"/lines", url.Values{"limit": {"100"}}, &lines); err != nil {
				return nil, err
			}
			byPrice := map[string]*billed{}
			for _, l := range lines.Data {
				price := l.Pricing.Details.Price
				if byPrice[price] == nil {
					byPrice[price] = &billed{in.ID, in.Customer, s.meters[price], time.Unix(l.Period.Start, 0).UTC(), time.Unix(l.Period.End, 0).UTC(), 0}
					all = append(all, byPrice[price])
				}
				byPrice[price].quantity += l.Amount
			}
		}
	}
	return all, nil
}
