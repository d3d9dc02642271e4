package year

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// stripe sells subscriptions with a fee and metered prices. A unit costs a cent.
type stripe struct {
	stage.Stripe
	interval string
	prices   map[offer]string
	meters   map[string]string // by price
}

// offer is what tells prices apart.
type offer struct {
	meter   string // "" for the fee
	version int
}

// contract is a subscription at Stripe. Its items are in the order of the meters, and the fee is the last.
type contract struct {
	ID      string
	Invoice string `json:"latest_invoice"`
	Items   struct{ Data []struct{ ID string } }
}

func newStripe(p *plan, now func() time.Time) *stripe {
	config := sandbox.Config{Clock: now, Invoicing: p.rules, ProcessingDelay: p.lag}
	for _, m := range p.meters {
		formula := sum
		if m.aggregate == last {
			formula = last
		}
		config.Meters = append(config.Meters, sandbox.Meter{EventName: m.name, Formula: formula})
	}
	s := &stripe{interval: "month", prices: map[offer]string{}, meters: map[string]string{}}
	s.Sandbox = sandbox.New(config)
	if p.weekly() {
		s.interval = "week"
	}
	return s
}

func (s *stripe) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.Handler().ServeHTTP(w, r) }

func (s *stripe) settings(url string) string {
	return fmt.Sprintf("{stripe: {key: %s, url: %q}}", stage.Key, url)
}

func (s *stripe) id(customer string) string { return customer }

// setPrice gives the i-th item of a request the price of an offer.
func (s *stripe) setPrice(request url.Values, i int, o offer) error {
	if s.prices[o] == "" {
		form := url.Values{
			"currency": {"usd"}, "unit_amount": {"1"}, "product_data[name]": {cmp.Or(o.meter, "fee")},
			"recurring[interval]": {s.interval},
		}
		if o.meter != "" {
			form.Set("recurring[usage_type]", "metered")
			form.Set("recurring[meter]", "mtr_"+o.meter)
		}
		var price struct{ ID string }
		if err := s.Call(http.MethodPost, "/v1/prices", form, &price); err != nil {
			return err
		}
		s.prices[o] = price.ID
		s.meters[price.ID] = o.meter
	}
	request.Set(fmt.Sprintf("items[%d][price]", i), s.prices[o])
	return nil
}

func (s *stripe) subscribe(sub *subscription, c *contract, declined bool) error {
	form := url.Values{"customer": {sub.customer}}
	if sub.flexible {
		form.Set("billing_mode[type]", "flexible")
	}
	if declined {
		form.Set("payment_behavior", "default_incomplete")
	}
	if first := sub.periods[0]; first.trial {
		form.Set("trial_end", fmt.Sprint(first.planned.Unix()))
	}
	for i, m := range slices.Concat(sub.meters, []meter{{}}) {
		if err := s.setPrice(form, i, offer{meter: m.name}); err != nil {
			return err
		}
	}
	return s.Call(http.MethodPost, "/v1/subscriptions", form, c)
}

func (s *stripe) reprice(sub *subscription, c *contract, version int) error {
	form := url.Values{}
	for i, m := range sub.meters {
		form.Set(fmt.Sprintf("items[%d][id]", i), c.Items.Data[i].ID)
		if err := s.setPrice(form, i, offer{meter: m.name, version: version}); err != nil {
			return err
		}
	}
	return s.Call(http.MethodPost, "/v1/subscriptions/"+c.ID, form, c)
}

func (s *stripe) steps(sub *subscription) (all []step) {
	c := &contract{}
	add := func(at time.Time, what string, do func() error) { all = append(all, step{at: at, what: what, do: do}) }
	add(sub.start(), "subscription, "+string(sub.payment), func() error {
		return s.subscribe(sub, c, sub.payment == paidLater || sub.payment == neverPaid)
	})
	switch sub.payment {
	case retried:
		add(sub.start().Add(-10*time.Minute), "declined attempt", func() error { return s.subscribe(sub, c, true) })
	case paidLater:
		add(sub.start().Add(paysAfter), "payment", func() error { return s.pay(c) })
	}
	for i, p := range sub.periods {
		if !p.repriced.IsZero() {
			add(p.repriced, "upgrade to other prices", func() error { return s.reprice(sub, c, i+1) })
		}
		if p.declined {
			add(p.end.Add(-time.Hour), "card that will be declined", func() error {
				return s.setCard(c, "pm_card_chargeCustomerFail")
			})
			add(p.end.Add(day), "new card", func() error { return errors.Join(s.setCard(c, "pm_card_visa"), s.pay(c)) })
		}
		at := p.end
		if p.ending == cancelAtEnd {
			at = at.Add(-day)
		}
		if p.ending != renewal {
			add(at, string(p.ending), func() error { return s.end(sub, c, p) })
		}
	}
	return all
}

func (s *stripe) setCard(c *contract, card string) error {
	return s.Call(http.MethodPost, "/v1/subscriptions/"+c.ID, url.Values{"default_payment_method": {card}}, c)
}

func (s *stripe) pay(c *contract) error {
	return s.Call(http.MethodPost, "/v1/invoices/"+c.Invoice+"/pay", nil, &struct{}{})
}

// end ends a period otherwise than by a renewal.
func (s *stripe) end(sub *subscription, c *contract, p period) error {
	path := "/v1/subscriptions/" + c.ID
	switch {
	case p.ending == restart && p.trial:
		return s.Call(http.MethodPost, path, url.Values{"trial_end": {"now"}}, c)
	case p.ending == restart:
		return s.Call(http.MethodPost, path, url.Values{"billing_cycle_anchor": {"now"}}, c)
	case p.ending == cancelAtEnd:
		return s.Call(http.MethodPost, path, url.Values{"cancel_at_period_end": {"true"}}, c)
	case p.ending == deletion:
		return s.Call(http.MethodDelete, "/v1/customers/"+sub.customer, nil, &struct{}{})
	}
	return s.Call(http.MethodDelete, path, url.Values{"invoice_now": {fmt.Sprint(p.ending == cancelNow)}}, c)
}

func (s *stripe) finalized() (all []billed, _ error) {
	lines, err := s.Finalized()
	for _, l := range lines {
		if m := s.meters[l.Price]; m != "" {
			all = append(all, billed{customer: l.Customer, meter: m, end: l.End, quantity: l.Cents})
		}
	}
	return all, err
}
