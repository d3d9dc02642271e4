package invoice_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
)

// A busy customer has items until the second of a cancellation. If the last line bills them, it is right: nobody is
// asked for a refund, and nothing is written off.
func TestLastLineMayBillTheMinuteOfItsCancellation(t *testing.T) {
	for name, tt := range map[string]struct {
		late   string // usage that misses the invoice
		listed []string
		policy string
	}{
		"alone":             {policy: "carried 0, off 0, policy 0, person 0"},
		"beside late usage": {late: "30", listed: []string{"30 late"}, policy: "carried 0, off 30, policy 0, person 0"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{CutAtSecond: true, LastInvoiceHasGrace: true}, present)
			sub := r.subscribe("tokens", plain, "")
			r.send("100", hour, hour)
			r.send("7", 2*hour-10*time.Second, 2*hour-5*time.Second)
			r.cancelNow(sub, 2*hour, "invoice_now=true")
			if tt.late != "" {
				r.send(tt.late, hour, 5*hour)
			}
			r.round(r.keeper("sk_test_weir", 0))
			r.unsettled(tt.listed...)
			r.due()
			r.policyDoes(r.withPolicy(), tt.policy)
		})
	}
}

// If another subscription has the meter in that minute, its line may bill the same usage. Then the last line is listed.
func TestMinuteOfACancellationIsListedIfAnotherLineMayBillIt(t *testing.T) {
	for name, tt := range map[string]struct {
		meter  string
		begins time.Duration
		listed []string
	}{
		"begun an hour before":     {meter: "tokens", begins: hour, listed: []string{"-7 at_end"}},
		"begun in the same minute": {meter: "tokens", begins: 2*hour - 15*time.Second, listed: []string{"-7 at_end"}},
		"begun in the next minute": {meter: "tokens", begins: 2*hour + time.Minute},
		"with another meter":       {meter: "calls", begins: hour},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{CutAtSecond: true, LastInvoiceHasGrace: true}, present)
			sub := r.subscribe("tokens", plain, "")
			subscribeOther := func() {
				r.post(tt.begins, "/v1/subscriptions", "customer="+r.customer+"&items[0][price]="+r.price(tt.meter, plain))
			}
			r.send("100", hour/2, hour/2)
			if tt.begins < 2*hour {
				subscribeOther()
			}
			r.send("7", 2*hour-10*time.Second, 2*hour-5*time.Second)
			r.cancelNow(sub, 2*hour, "invoice_now=true")
			if tt.begins > 2*hour {
				subscribeOther()
			}
			r.round(r.keeper("sk_test_weir", 0))
			r.unsettled(tt.listed...)
		})
	}
}
