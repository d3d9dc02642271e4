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

// A line that bills the minute of its cancellation is owed all usage of that minute, up to the second of its end. No
// other line or gap has what it misses of that.
func TestLastLineListsWhatItMissesOfItsLastMinute(t *testing.T) {
	const (
		beforeEnd = 2*hour - 10*time.Second
		afterEnd  = 2*hour + 10*time.Second // in the same minute
	)
	for name, tt := range map[string]struct {
		earlier string // the usage before that minute
		late    string
		at      time.Duration
		listed  []string
	}{
		"late usage":                              {earlier: "100", late: "30", at: beforeEnd, listed: []string{"30 late"}},
		"late usage after the end":                {earlier: "100", late: "30", at: afterEnd},
		"a late correction":                       {earlier: "100", late: "-2", at: beforeEnd, listed: []string{"-2 late"}},
		"a late correction of the whole minute":   {earlier: "100", late: "-7", at: beforeEnd, listed: []string{"-7 late"}},
		"a late correction above all other usage": {earlier: "1", late: "-5", at: beforeEnd, listed: []string{"-5 late"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{CutAtSecond: true, LastInvoiceHasGrace: true}, present)
			sub := r.subscribe("tokens", plain, "")
			r.send(tt.earlier, hour, hour)
			r.send("7", beforeEnd, 2*hour-5*time.Second)
			r.cancelNow(sub, 2*hour, "invoice_now=true")
			r.send(tt.late, tt.at, 5*hour)
			r.round(r.keeper("sk_test_weir", 0))
			r.unsettled(tt.listed...)
		})
	}
}

// A busy customer may go on after its cancellation. Nobody owes that usage, so a later subscription must not get it.
func TestUsageAfterTheSecondOfACancellationIsNotCarried(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{CutAtSecond: true, LastInvoiceHasGrace: true}, present)
	sub := r.subscribe("tokens", plain, "")
	r.use("100", hour)
	r.use("7", 2*hour-10*time.Second)
	r.cancelNow(sub, 2*hour, "invoice_now=true")
	r.use("20", 2*hour+10*time.Second)
	r.subscribeAgain(2*hour+10*time.Minute, "")
	r.policyDoes(r.withPolicy(), "carried 0, off 0, policy 0, person 0")
}
