package year

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// stripe sells subscriptions with a fee and metered prices.
type stripe struct {
	stage.Stripe
	interval string
	prices   map[offer]string
	meters   map[string]string // by price
	addOn    string            // its price
}

// offer is what tells prices apart.
type offer struct {
	meter   string // "" for the fee
	version int
	price   price
	yearly  bool
}

// offers returns one for each item of a contract.
func offers(sub *subscription, t tariff) (all []offer) {
	for _, m := range sub.meters {
		all = append(all, offer{meter: m.name, version: t.version, price: t.prices[m], yearly: t.yearly})
	}
	return append(all, offer{price: price{unit: 1}, yearly: t.yearly})
}

// contract is a subscription at Stripe. Its items are in the order of the meters, and the fee is the last.
type contract struct {
	ID      string
	Invoice string `json:"latest_invoice"`
	Items   struct{ Data []struct{ ID string } }
}

func newStripe(p *plan, now func() time.Time) *stripe {
	config := sandbox.Config{Clock: now, Invoicing: p.rules, ProcessingDelay: p.lag}
	config.Behaviour.SeparateRoutes = true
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
			"currency": {"usd"}, "product_data[name]": {cmp.Or(o.meter, "fee")}, "recurring[interval]": {s.interval},
		}
		if o.yearly {
			form.Set("recurring[interval]", "year")
		}
		if o.price.included == 0 {
			form.Set("unit_amount", fmt.Sprint(o.price.unit))
		} else {
			form.Set("billing_scheme", "tiered")
			form.Set("tiers_mode", "graduated")
			form.Set("tiers[0][up_to]", fmt.Sprint(o.price.included))
			form.Set("tiers[0][unit_amount]", "0")
			form.Set("tiers[1][up_to]", "inf")
			form.Set("tiers[1][unit_amount]", fmt.Sprint(o.price.unit))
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
	first := sub.periods[0]
	if first.trial {
		form.Set("trial_end", fmt.Sprint(first.planned.Unix()))
	}
	if sub.mayPause {
		form.Set("trial_settings[end_behavior][missing_payment_method]", "pause")
		if first.ending != pause {
			form.Set("default_payment_method", "pm_card_visa")
		}
	}
	for i, o := range offers(sub, first.tariff) {
		if err := s.setPrice(form, i, o); err != nil {
			return err
		}
	}
	return s.Call(http.MethodPost, "/v1/subscriptions", form, c)
}

// reprice updates a subscription, and gives it the prices of a tariff.
func (s *stripe) reprice(sub *subscription, c *contract, t tariff, form url.Values) error {
	for i, o := range offers(sub, t) {
		form.Set(fmt.Sprintf("items[%d][id]", i), c.Items.Data[i].ID)
		if err := s.setPrice(form, i, o); err != nil {
			return err
		}
	}
	return s.Call(http.MethodPost, "/v1/subscriptions/"+c.ID, form, c)
}

func (s *stripe) steps(sub *subscription) (all []step) {
	if sub.missing {
		return nil
	}
	c := &contract{}
	add := func(at time.Time, what string, do func() error) { all = append(all, step{at: at, what: what, do: do}) }
	add(sub.start(), "subscription, "+string(sub.payment), func() error {
		return s.subscribe(sub, c, sub.payment == paidLater || sub.payment == neverPaid)
	})
	if sub.habit != "" {
		all = append(all, s.secondPriceSteps(sub, c)...)
	}
	switch sub.payment {
	case retried:
		add(sub.start().Add(-10*time.Minute), "declined attempt", func() error { return s.subscribe(sub, c, true) })
	case paidLater:
		add(sub.start().Add(paysAfter), "payment", func() error { return s.pay(c) })
	}
	for i, p := range sub.periods {
		if i > 0 && sub.periods[i-1].ending == pause {
			add(p.start, "resumption", func() error {
				return s.Call(http.MethodPost, "/v1/subscriptions/"+c.ID+"/resume", nil, c)
			})
		}
		for _, change := range p.changes {
			form := url.Values{}
			if !change.prorated {
				form.Set("proration_behavior", "none")
			}
			add(change.at, "new prices "+form.Encode(), func() error { return s.reprice(sub, c, change.tariff, form) })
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
			add(at, string(p.ending), func() error { return s.end(sub, c, i) })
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

// end ends the i-th period otherwise than by a renewal.
func (s *stripe) end(sub *subscription, c *contract, i int) error {
	p := sub.periods[i]
	path := "/v1/subscriptions/" + c.ID
	switch {
	case p.ending == pause && p.trial: // it has no card
		return nil
	case p.ending == pause:
		return s.Call(http.MethodPost, path+"/pause", nil, c)
	case p.ending == newPlan:
		return s.reprice(sub, c, sub.periods[i+1].tariff, url.Values{"billing_cycle_anchor": {"now"}})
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
			all = append(all, billed{
				customer: l.Customer, meter: m, end: l.End, quantity: l.Quantity, cents: l.Cents,
				addOn: l.Price == s.addOn,
			})
		}
	}
	return all, err
}
