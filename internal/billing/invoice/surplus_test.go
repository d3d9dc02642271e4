package invoice_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
)

// reportDirectly sends usage to Stripe without weir.
func (r *rig) reportDirectly(value string, at time.Duration) {
	r.post(at, "/v1/billing/meter_events", "event_name=tokens&payload[value]="+value+"&payload[stripe_customer_id]="+r.customer)
}

// sendCarries sends what was carried, early enough for Stripe's sums to have it now.
func (r *rig) sendCarries() {
	for _, id := range r.unsentCarries() {
		at := time.Since(r.zero) - 2*time.Minute
		item := r.claim(id, at)
		r.deliver(item, at)
		r.accept(item, at)
	}
}

// A classic upgrade drops 9,000, and 500 follow. The customer pays for them once, whoever reports them again first.
func TestDroppedUsageThatIsReportedAgain(t *testing.T) {
	for name, tt := range map[string]struct {
		story   func(*rig)
		carried string
		books   books
	}{
		"before the carry": {books: books{Waiting: 9000}, story: func(r *rig) { r.reportDirectly("9000", today+hour+time.Second) }},
		"after the carry": {carried: "9000 -9000", books: books{Waiting: 9000}, story: func(r *rig) {
			k := r.withPolicy()
			k.Interval = hour
			r.round(k)
			r.sendCarries()
			r.reportDirectly("9000", present-5*time.Minute)
			r.due()
			r.round(k) // no sweep
			r.carried("9000 -9000")
			r.sendCarries()
		}},
		"never, and Stripe's sum lags behind a correction": {carried: "9000", story: func(r *rig) {
			r.use("40", today+3*hour)
			r.send("-40", today+3*hour, time.Since(r.zero))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", oneCent, classicMode)
			r.use("9000", today)
			r.reprice(sub, today+hour, oneCent, "")
			for i := range 5 {
				r.use("100", today+2*hour+time.Duration(i)*time.Minute)
			}
			tt.story(r)
			r.settle(fullKey)
			r.carried(tt.carried)
			r.hasBooks(tt.books)
			r.pays(9500)
		})
	}
}

// Once the surplus is invoiced a person is asked, and writing off only the surplus doesn't release the carry.
func TestInvoicedSurplusOfDroppedUsage(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", oneCent, classicMode)
	r.use("9000", hour)
	r.reprice(sub, 2*hour, oneCent, "")
	r.reportDirectly("9000", 3*hour)
	r.use("500", 4*hour)
	r.round(r.withPolicy())
	lines := r.unsettled("9000 no_line", "-9000 more_at_provider")
	if plan := r.planCarry(&lines[0]); plan.Warning == "" {
		t.Errorf("a person isn't warned: %+v", plan.Decision)
	}
	ok(0, r.apply(store.PlanWriteOff(&lines[1])))
	r.round(r.withPolicy())
	r.carried("")
	r.hasBooks(books{Waived: -9000, Asked: 9000})
}

func TestLateUsageIsNotCarriedOntoASurplus(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", oneCent, "")
	r.reportDirectly("700", today)
	r.late("700")
	r.policyDoes(r.withPolicy(), "carried 0, off 0, policy 0, person 1")
}

// 1,000 are invoiced, and 300 come late and are carried. Whatever else the application does, they are paid once.
func TestLateUsageThatIsReportedAgain(t *testing.T) {
	for name, tt := range map[string]struct {
		reportsAgain bool
		carried      string
	}{
		"after the carry": {reportsAgain: true, carried: "300 -300"},
		"never":           {carried: "300"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			r.subscribe("tokens", oneCent, "")
			r.use("1000", hour)
			r.late("300")
			k := r.withPolicy()
			k.Interval = hour
			r.round(k)
			r.sendCarries()
			if tt.reportsAgain {
				r.reportDirectly("300", present-5*time.Minute)
			}
			r.due()
			r.round(k) // no sweep
			r.carried(tt.carried)
			r.sendCarries()
			r.pays(1300)
		})
	}
}
