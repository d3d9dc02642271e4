package year

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// This file has the customers who get a second price on a meter for a good reason. They are drawn like slips.

// The innocent habits; only at Stripe.
const (
	AddOn   Slip = "addon"  // a second price is meant to bill the same usage, and a person says so after the renewal
	RunsOut Slip = "runout" // an old plan is cancelled for the end of its period, and the new one begins before that
	Unpaid  Slip = "unpaid" // a customer whose old subscription is unpaid subscribes anew
)

// untilUnpaid is how long a daily subscription whose card is declined takes to become unpaid.
const untilUnpaid = 23 * day

// firstAfter returns the first moment after a time.
func (p *plan) firstAfter(at time.Time) (k int) {
	for !p.moment(k).After(at) {
		k++
	}
	return k
}

// addSecondPrice adds a customer with a habit, who uses 7,000 bytes after each moment of its subscription.
func (p *plan) addSecondPrice(habit Slip) {
	first := 0
	switch habit {
	case RunsOut:
		first = 1
	case Unpaid:
		first = p.firstAfter(p.moment(0).Add(untilUnpaid))
	}
	a := p.addSteady(string(habit), first, "bytes")
	s := a.subscriptions[0]
	s.habit = habit
	s.second = p.moment(0)
	s.told = s.second.Add(time.Second)
	if habit == AddOn {
		s.second = p.moment(1)
		p.slips[AddOn] = p.moment(anchors).Truncate(day).Add(day + time.Hour) // the answer
	}
	for k := first; k < p.moments()-1; k++ {
		r := row{tenant: a.name, at: p.moment(k).Add(time.Hour), value: 7000}
		if habit == AddOn && k > 0 {
			r.decided = p.slips[AddOn]
		}
		a.use(a.meters[0], r)
	}
}

// addOnBill returns what a customer pays at the price of its add-on: a cent for each unit since it was added.
func (p *plan) addOnBill(plan *bill) *bill {
	b := *plan
	b.addOn = true
	b.cycles = p.cycles(b.account, b.customer, b.meter)
	first := b.cycles[0][0]
	first.from = first.second
	return &b
}

// awaitsAnswer reports whether a problem is the question about the add-on, and the person hasn't answered yet.
func (w *world) awaitsAnswer(p problem, now time.Time) bool {
	return p.Code == codes[Overlap] && strings.Contains(p.What, "cus_"+string(AddOn)) && now.Before(w.slips[AddOn])
}

func (w *world) confirmAddOn(ctx context.Context) error {
	return w.answer(ctx, "an add-on", "usage", "settle", "--why", "two_subscriptions", "--customer", "cus_"+string(AddOn), "--dismiss")
}

// secondPriceSteps returns what gives a subscription's customer its other price. An old subscription has had no usage,
// so whatever its invoices bill is too much.
func (s *stripe) secondPriceSteps(sub *subscription, c *contract) []step {
	other := &contract{}
	meter := sub.meters[0].name
	interval := s.interval
	if sub.habit == Unpaid {
		interval = "day"
	}
	var price, fee struct{ ID string }
	create := func() error {
		form := url.Values{"currency": {"usd"}, "product_data[name]": {"p"}, "recurring[interval]": {interval}, "unit_amount": {"1"}}
		if err := s.Call(http.MethodPost, "/v1/prices", form, &fee); err != nil {
			return err
		}
		form.Set("recurring[usage_type]", "metered")
		form.Set("recurring[meter]", "mtr_"+meter)
		if err := s.Call(http.MethodPost, "/v1/prices", form, &price); err != nil {
			return err
		}
		s.meters[price.ID] = meter
		if sub.habit == AddOn {
			s.addOn = price.ID
			return s.Call(http.MethodPost, "/v1/subscription_items", url.Values{"subscription": {c.ID}, "price": {price.ID}}, other)
		}
		form = url.Values{"customer": {sub.customer}, "items[0][price]": {price.ID}, "items[1][price]": {fee.ID}}
		return s.Call(http.MethodPost, "/v1/subscriptions", form, other)
	}
	all := []step{{at: sub.second, what: fmt.Sprint("another price: ", sub.habit), do: create}}
	switch sub.habit {
	case Unpaid:
		return append(all, step{at: sub.second, what: "its card will be declined", do: func() error {
			return s.setCard(other, "pm_card_chargeCustomerFail")
		}})
	case RunsOut:
		return append(all, step{at: sub.start(), what: "the old plan is to end", do: func() error {
			return s.Call(http.MethodPost, "/v1/subscriptions/"+other.ID, url.Values{"cancel_at_period_end": {"true"}}, other)
		}})
	}
	return all
}
