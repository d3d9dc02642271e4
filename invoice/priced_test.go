package invoice_test

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

// A customer owes only usage that had a price at its time.
func TestUsageBeforeItsPriceIsNotCarried(t *testing.T) {
	add := func(at time.Duration) func(*rig, object) {
		return func(r *rig, sub object) {
			r.post(at, "/v1/subscriptions/"+sub.ID, "items[0][price]="+r.price("tokens", plain))
		}
	}
	swap := func(r *rig, sub object) {
		r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	}
	for name, tt := range map[string]struct {
		readings sandbox.Readings
		then     func(*rig, object)
		want     []string // what a person has to write off
	}{
		"added in the same period":       {then: add(2 * hour)},
		"added in a later period":        {then: add(day + 3*hour)},
		"added in the current period":    {then: add(3*day + 3*hour)},
		"an item gets the meter's price": {then: swap, want: []string{"500 no_line"}},
		"the line shows the whole period": {
			readings: sandbox.Readings{WholePeriodLines: true}, then: add(2 * hour), want: []string{"500 less_at_provider"},
		},
	} {
		for _, mode := range []string{"classic", "flexible"} {
			t.Run(name+", "+mode, func(t *testing.T) {
				r := newRigAt(t, tt.readings, present)
				sub := r.subscribe("calls", plain, "billing_mode[type]="+mode)
				r.meter = "tokens"
				r.send("500", hour, hour)
				tt.then(r, sub)
				r.round(r.keeper("sk_test_weir", 0, "tokens"))
				for _, line := range r.unsettled(tt.want...) {
					if plan := r.planCarry(&line); !strings.Contains(plan.Refused, "had a price") {
						t.Errorf("%+v", plan.Decision)
					}
				}
				r.carried("")
			})
		}
	}
}

// The price of an earlier subscription says nothing about a later one.
func TestPriceOfAnotherSubscriptionIsNoPrice(t *testing.T) {
	r := newKept(t)
	first := r.subscribe("tokens", plain, "")
	calls := r.price("calls", plain)
	tokens := r.price("tokens", plain)
	r.request("DELETE", hour, "/v1/subscriptions/"+first.ID+"?invoice_now=true", "")
	second := r.post(2*hour, "/v1/subscriptions", "billing_mode[type]=classic&customer="+r.customer+"&items[0][price]="+calls)
	r.send("500", 3*hour, 3*hour)
	r.post(4*hour, "/v1/subscriptions/"+second.ID, "items[0][price]="+tokens)
	r.round(r.keeper("sk_test_weir", 0))
	r.unsettled()
}

// Usage that a change of price has dropped is owed, also in later periods, and if the item was replaced. The
// provider doesn't tell whether the new item came at once, so the preview says that.
func TestDroppedUsageWithAPriceIsCarried(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, "billing_mode[type]=classic")
	price := r.price("tokens", plain)
	r.send("500", day+2*hour, day+2*hour)
	r.post(day+3*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][deleted]=true&items[1][price]="+price)
	r.round(r.keeper("sk_test_weir", 0))
	if plan := r.planCarry(&r.unsettled("500 no_line")[0]); plan.Refused != "" || !strings.Contains(plan.Warning, "new item") || plan.Amount.String() != "500" {
		t.Errorf("%+v", plan.Decision)
	}
}
