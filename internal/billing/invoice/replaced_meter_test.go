package invoice_test

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// replaceMeter deactivates the rig's meter, and gives a new one its event name. It returns a price on that one.
func (r *rig) replaceMeter(at time.Duration, formula string) (price string) {
	r.post(at, "/v1/billing/meters/mtr_test_"+r.meter+"/deactivate", "")
	next := sandbox.Meter{ID: "mtr_test_next", EventName: r.meter, Formula: formula, Mode: sandbox.TestMode}
	ok(0, r.sandbox.Seed(sandbox.Seed{Meters: []sandbox.Meter{next}}))
	return r.price("next", plain)
}

func (r *rig) swapPrice(sub object, at time.Duration, price string) {
	r.update(sub, at, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+price)
}

// 5,000 are used before the meter is replaced, 30 before the subscription changes, and 100 after that.
func TestUsageAroundAReplacedMeterIsListed(t *testing.T) {
	swap := func(r *rig, sub object, price string) { r.swapPrice(sub, 4*hour, price) }
	add := func(r *rig, sub object, price string) {
		r.post(4*hour, "/v1/subscription_items", "subscription="+sub.ID+"&price="+price)
	}
	for name, tt := range map[string]struct {
		form   string
		change func(r *rig, sub object, price string)
		want   []string
	}{
		"a classic swap":      {classicMode, swap, []string{"5030 no_line"}},
		"a flexible swap":     {"", swap, []string{"30 meter_replaced"}},
		"the old price stays": {classicMode, func(*rig, object, string) {}, []string{"130 meter_replaced"}},
		"both prices stay":    {classicMode, add, []string{"30 meter_replaced"}},
		"the old price is removed later": {classicMode, func(r *rig, sub object, price string) {
			add(r, sub, price)
			r.update(sub, 6*hour, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][deleted]=true")
		}, []string{"5030 no_line"}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "the old price stays" {
				pgtest.Long(t)
			}
			r := newKept(t)
			sub := r.subscribe("tokens", plain, tt.form)
			r.use("5000", hour)
			price := r.replaceMeter(2*hour, "sum")
			r.use("30", 3*hour)
			tt.change(r, sub, price)
			r.use("100", 7*hour)
			r.cleanRound()
			r.unsettled(tt.want...)
		})
	}
}

// The policy treats a price on the new meter like any new price, unless the units differ.
func TestPolicyAfterAReplacedMeter(t *testing.T) {
	for meter, want := range map[string]string{
		"tokens": "carried 5000, off 0, policy 0, person 0",
		"calls":  "carried 0, off 0, policy 0, person 1",
	} {
		t.Run(meter, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe(meter, plain, classicMode)
			k := r.withPolicy()
			ok(k.Records.MetersByEvent(t.Context())) // the relay keeps running
			r.use("5000", hour)
			r.swapPrice(sub, 4*hour, r.replaceMeter(2*hour, "sum"))
			r.use("100", 5*hour)
			r.policyDoes(k, want)
		})
	}
}

// Usage that the application has reported to the new meter again isn't carried too.
func TestSurplusOnTheNewMeter(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	sub := r.subscribe("tokens", plain, classicMode)
	r.use("5000", 3*day+hour)
	r.swapPrice(sub, 3*day+2*hour, r.replaceMeter(3*day+2*hour, "sum"))
	r.reportDirectly("5000", 3*day+3*hour)
	r.round(r.withPolicy())
	r.carried("")
	if note := r.unsettled("5000 no_line")[0].PolicyNote; !strings.Contains(note, "usage that weir didn't send") {
		t.Errorf("got %q", note)
	}
}

// No line would bill a carry while the subscription only has a price on the deactivated meter.
func TestCarryNeedsAPriceOnTheNewMeter(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	sub := r.subscribe("tokens", plain, classicMode)
	price := r.replaceMeter(2*hour, "sum")
	r.use("30", 3*hour)
	r.cleanRound()
	line := r.unsettled("30 meter_replaced")[0]
	if plan := r.planCarry(&line); !strings.Contains(plan.Refused, "no subscription that would bill") {
		t.Errorf("got %+v", plan)
	}
	r.swapPrice(sub, present-hour, price)
	r.sandbox.SetTime(time.Now())
	if plan := r.planCarry(&line); plan.Refused != "" || plan.Amount.String() != "30" {
		t.Errorf("got %+v", plan)
	}
}

// A relay that hasn't listed the new meter yet stores its lines without a name, and compares them once it has.
func TestLineOfAMeterThatWasUnknown(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, classicMode)
	k := r.keeper("sk_test_weir", 0)
	ok(k.Records.MetersByEvent(t.Context()))
	r.swapPrice(sub, 2*hour, r.replaceMeter(2*hour, "sum"))
	r.use("100", 3*hour)
	r.accept(r.claim(r.enqueue("7", 3*hour), 3*hour), 3*hour)
	r.round(k)
	r.cleanRound()
	r.unsettled("7 less_at_provider")
	if s := ok(store.Summarize(t.Context(), r.relay))[0]; s.NotCompared != 0 {
		t.Errorf("got %+v", s)
	}
}
