package invoices

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// stripe is the sandbox, as the application that sells subscriptions uses it.
type stripe struct {
	stage.Stripe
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
	config.Behaviour.SeparateRoutes = true
	config.Behaviour.FloatSums = p.floatSums
	for _, m := range p.meters {
		formula := sum
		if m.name == last {
			formula = last
		}
		config.Meters = append(config.Meters, sandbox.Meter{EventName: m.name, Formula: formula})
	}
	return &stripe{stage.Stripe{Sandbox: sandbox.New(config)}, p.interval, map[offer]string{}, map[string]string{}}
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
	err := s.Call(http.MethodPost, "/v1/prices", form, &price)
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
	return s.Call(http.MethodPost, "/v1/subscriptions", form, c)
}

func (s *stripe) update(c *contract, form url.Values) error {
	return s.Call(http.MethodPost, "/v1/subscriptions/"+c.ID, form, c)
}

func (s *stripe) changes(customer string, sub *subscription) (all []change) {
	c := &contract{}
	add := func(at time.Time, what string, do func() error) { all = append(all, change{at, what, do}) }
	add(sub.periods[0].start, "subscription", func() error { return s.subscribe(customer, sub, c) })
	for version, p := range sub.periods {
		if p.repriced != nil {
			add(p.repricedAt, "another price for "+p.repriced.name, func() error {
				price, err := s.price(offer{p.repriced.name, sub.intervals, 1 + version})
				item := c.Items.Data[slices.Index(sub.meters, p.repriced)].ID
				return errors.Join(err, s.update(c, url.Values{"items[0][id]": {item}, "items[0][price]": {price}}))
			})
		}
		switch p.ending {
		case anchorReset:
			add(p.end, string(p.ending), func() error { return s.update(c, url.Values{"billing_cycle_anchor": {"now"}}) })
		case cancelAtEnd:
			add(p.end.Add(-time.Hour), string(p.ending), func() error { return s.update(c, url.Values{"cancel_at_period_end": {"true"}}) })
		case cancelNow:
			add(p.end, string(p.ending), func() error {
				return s.Call(http.MethodDelete, "/v1/subscriptions/"+c.ID, url.Values{"invoice_now": {"true"}}, c)
			})
		}
	}
	return all
}

func (s *stripe) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.Handler().ServeHTTP(w, r) }

func (s *stripe) sends(r *http.Request) bool {
	return r.Method == http.MethodPost && !strings.HasSuffix(r.URL.Path, "_session")
}

func (s *stripe) report(id, customer, meter string, r *row, value quantity) error {
	return s.Call(http.MethodPost, "/v1/billing/meter_events", url.Values{
		"identifier": {id}, "event_name": {meter}, "timestamp": {fmt.Sprint(r.at.Unix())}, "payload[stripe_customer_id]": {customer}, "payload[value]": {value.String()},
	}, new(any))
}

func (s *stripe) named(customer string) string { return customer }

func (s *stripe) finalized() (all []*billed, err error) {
	lines, err := s.Finalized()
	for _, l := range lines {
		all = append(all, &billed{
			invoice: l.Invoice, customer: l.Customer, meter: s.meters[l.Price], start: l.Start, end: l.End,
			quantity: quantity(l.Cents),
		})
	}
	return all, err
}
