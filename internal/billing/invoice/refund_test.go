package invoice_test

import (
	"testing"
)

// The open line is within its included units, so a refund is due. It then grows, and could take the credit after all.
func TestRefundIsNotCreditedToo(t *testing.T) {
	for name, byEarlierRelease := range map[string]bool{"asked by this release": false, "asked by 0.5.0": true} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			r.subscribe("tokens", twoTiers(1000, 0, 1), "")
			r.use("1500", hour)
			r.late("-300")
			r.round(r.withPolicy())
			r.hasBooks(books{Asked: -300})
			if byEarlierRelease {
				r.db.Exec(t, `UPDATE weir.invoice_lines SET decisions = NULL`)
			}
			r.send("2000", today, present)
			r.settle(fullKey)
			r.carried("")
			r.hasBooks(books{Asked: -300})
			if plan := r.planCarry(&r.unsettled("-300 late")[0]); plan.Warning == "" {
				t.Errorf("a person isn't warned: %+v", plan.Decision)
			}

			// Once the refund is on record, a further correction is credited.
			r.writeOff("billed_by_hand", "-300 late")
			r.late("-50")
			r.settle(fullKey)
			r.pays(500 + 1000 - 50)
		})
	}
}

// 1,500 were billed, with 1,000 included and the rest at 3 cents, less 50 %. Correcting 700 is worth 750 cents.
func TestRefundInMoney(t *testing.T) {
	for listed, story := range map[string]func(*rig, object){
		"-700 late": func(r *rig, sub object) {
			r.cancelNow(sub, 2*hour, "invoice_now=true")
			r.late("-700")
		},
		"-700 swallowed": func(r *rig, sub object) {
			r.reprice(sub, 2*hour, "unit_amount=9", "")
			r.use("-700", 3*hour)
		},
	} {
		t.Run(listed, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", twoTiers(1000, 0, 3), r.coupon("percent_off=50&duration=forever"))
			r.use("1500", hour)
			story(r, sub)
			r.settle(fullKey)
			if got := r.unsettled(listed)[0].Refund.String(); got != "750 cents (USD)" {
				t.Errorf("the refund is %s", got)
			}
			if n := r.text(`SELECT sum(jsonb_array_length(decisions))::text FROM weir.invoice_lines`); n != "1" {
				t.Errorf("two rounds have recorded %s requests", n)
			}
		})
	}
}

// Usage may come until a line closes, so a credit on an empty line calls nobody. What its invoice hasn't taken is a refund.
func TestCreditOnAnEmptyLine(t *testing.T) {
	for later, tt := range map[string]struct {
		cents  int64
		refund string
	}{
		"400": {cents: 1500 + 100},
		"100": {cents: 1500, refund: "200 cents (USD)"},
	} {
		t.Run(later, func(t *testing.T) {
			r := newKept(t)
			r.subscribe("tokens", oneCent, "")
			r.use("1500", hour)
			r.late("-300")
			r.settle(fullKey)
			r.carried("-300")
			r.hasBooks(books{})

			r.send(later, today, present)
			r.pays(tt.cents)
			r.settle(fullKey)
			if tt.refund == "" {
				r.unsettled()
			} else if got := r.unsettled("-200 swallowed")[0].Refund.String(); got != tt.refund {
				t.Errorf("the refund is %s", got)
			}
		})
	}
}
