package invoice_test

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// carryAll does what weir invoices carry does, and returns why it has left lines out.
func (r *rig) carryAll() (refused string) {
	r.Helper()
	r.cleanRound()
	var plans []*store.Settlement
	for _, line := range ok(store.List(r.Context(), r.relay, store.Filter{Unsettled: true})) {
		plans = append(plans, r.planCarry(&line))
	}
	for _, plan := range plans {
		if refused += plan.Refused; plan.Refused == "" {
			ok(0, r.apply(plan))
		}
	}
	r.sendPending(time.Since(r.zero))
	return refused
}

// doubleSignUp has two subscriptions whose first invoices lack the same usage, since that was held. One is cancelled.
func (r *rig) doubleSignUp(held string, cancelled int) {
	subs := []object{r.subscribe("tokens", plain, ""), r.subscribeAgain(time.Second, "")}
	r.cancelNow(subs[cancelled], day+3*hour, "")
	r.send(held, hour, day+4*hour)
}

func TestUsageThatTwoLinesLackIsCarriedOnce(t *testing.T) {
	pgtest.Long(t)
	for cancelled, name := range []string{"the first is cancelled", "the second is cancelled"} {
		t.Run(name+", by the policy", func(t *testing.T) {
			r := newKept(t)
			r.doubleSignUp("20000", cancelled) // above the limit for write-offs
			r.settle(fullKey)
			r.carryAll()
			r.carried("20000")
			r.hasBooks(books{Waived: 20000})
			r.pays(20000)
		})
		t.Run(name+", by a person", func(t *testing.T) {
			r := newKept(t)
			r.doubleSignUp("2000", cancelled)
			for range 2 {
				if refused := r.carryAll(); !strings.Contains(refused, "don't bill it by hand") {
					t.Errorf("got %q", refused)
				}
			}
			r.settle(fullKey)
			r.carried("2000")
			r.pays(2000)
		})
	}
}

func TestUsageThatWasBilledByHandForTheOtherLineIsNotCarried(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	r.doubleSignUp("2000", 1)
	r.cleanRound()
	for _, line := range r.unsettled("2000 late", "2000 late") {
		if r.planCarry(&line).Refused != "" {
			plan := store.PlanWriteOff(&line)
			plan.Intent = string(settle.BilledByHand)
			ok(0, r.apply(plan))
		}
	}
	r.carryAll()
	r.settle(fullKey)
	r.carried("")
	r.pays(0)
}

// The usage misses the first subscription's invoice. If the second had begun by then, its open line has the usage.
func TestUsageThatAnOpenLineHasIsNotCarried(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		used    time.Duration
		carried string
	}{
		"used before the second began": {used: today - hour/2, carried: "2000"},
		"used while both ran":          {used: today + hour/2},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			first := r.subscribe("tokens", plain, "")
			r.use("100", today-hour+10*time.Minute)
			r.subscribeAgain(today, "")
			r.cancelNow(first, today+hour, "invoice_now=true")
			r.send("2000", tt.used, today+3*hour)
			r.carryAll()
			r.settle(fullKey)
			r.carried(tt.carried)
			r.pays(2100)
		})
	}
}

// The usage is late only for the line that has closed first.
func TestUsageThatAnotherInvoiceHasIsNotCarried(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	second := r.subscribeAgain(5*hour, "")
	r.send("2000", 6*hour, day+3*hour)
	r.cancelNow(second, day+4*hour, "invoice_now=true")
	r.carryAll()
	r.settle(fullKey)
	r.carried("")
	r.pays(2000)
}
