package invoice_test

import (
	"cmp"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// The limit of 50,000 suits the last minutes of the largest customer. It covers what has come too late for a monthly
// line, but never a small customer's weeks. Those wait for the seller's answer, which then covers any amount.
func TestLimitCoversOnlyTheRemainderOfABill(t *testing.T) {
	pgtest.Long(t)
	const ends = 21*day + 6*hour
	weeks := func(r *rig) {
		for week := range time.Duration(3) {
			r.use("15000", (7*week+6)*day)
		}
	}
	lastMinute := func(r *rig) { r.send("12000", ends-30*time.Second, ends+30*time.Second) }
	for name, tt := range map[string]struct {
		form   string
		age    time.Duration
		story  func(*rig, object)
		cents  int64
		want   books
		answer func(*invoice.Keeper) *string
	}{
		"cancelled with Stripe's defaults": {
			story:  func(r *rig, sub object) { weeks(r); r.cancelNow(sub, ends, "") },
			want:   books{Asked: 45_000},
			answer: func(k *invoice.Keeper) *string { return &k.Uninvoiced },
		},
		"the same, at work until the end": {
			story:  func(r *rig, sub object) { r.use("3000", ends-hour); r.cancelNow(sub, ends, ""); lastMinute(r) },
			want:   books{Asked: 15_000},
			answer: func(k *invoice.Keeper) *string { return &k.Uninvoiced },
		},
		"a new price without proration": {
			story:  func(r *rig, sub object) { weeks(r); r.reprice(sub, ends, oneCent, "proration_behavior=none") },
			age:    34 * day,
			want:   books{Asked: 45_000},
			answer: func(k *invoice.Keeper) *string { return &k.Unprorated },
		},
		"a higher price in classic mode": {
			form: classicMode,
			story: func(r *rig, sub object) {
				weeks(r)
				r.reprice(sub, ends, twoCents, "")
				r.cancelNow(sub, ends+day, "invoice_now=true")
			},
			want:   books{Asked: 45_000},
			answer: func(k *invoice.Keeper) *string { return &k.Dropped },
		},
		"a void invoice": {
			story: func(r *rig, sub object) {
				r.update(sub, hour, "default_payment_method="+invoicing.Declined)
				r.send("45000", ends-90*time.Second, ends-90*time.Second) // the month's total, in one row
				r.cancelNow(sub, ends, "invoice_now=true")
				lines := r.compareAt(ends + day)
				r.post(ends+day, "/v1/invoices/"+lines[0].Invoice+"/void", "")
			},
			want:   books{Asked: 45_000},
			answer: func(k *invoice.Keeper) *string { return &k.Void },
		},
		"weeks that come after the last invoice": {
			story: func(r *rig, sub object) {
				r.use("3000", day)
				r.cancelNow(sub, ends, "invoice_now=true")
				r.send("42000", 10*day, ends+day)
			},
			cents:  3000,
			want:   books{Asked: 42_000},
			answer: func(k *invoice.Keeper) *string { return &k.Late },
		},
		"a late upload of a tenth": {
			story: func(r *rig, sub object) {
				weeks(r)
				r.cancelNow(sub, ends, "invoice_now=true")
				r.send("4500", 10*day, ends+day)
			},
			cents: 45_000,
			want:  books{Waived: 4500},
		},
		"the last minute": {
			story: func(r *rig, sub object) {
				r.use("3000", day)
				r.cancelNow(sub, ends, "invoice_now=true")
				lastMinute(r)
			},
			cents: 3000,
			want:  books{Waived: 12_000},
		},
		"the last minute, after an old upload that was just in time": {
			story: func(r *rig, sub object) {
				r.send("3000", day, ends-90*time.Second)
				r.cancelNow(sub, ends, "invoice_now=true")
				r.send("12000", ends-2*time.Minute, ends+30*time.Second)
			},
			cents: 3000,
			want:  books{Waived: 12_000},
		},
		"nothing but the last minute, and no invoice": {
			story: func(r *rig, sub object) { r.cancelNow(sub, ends, ""); lastMinute(r) },
			want:  books{Waived: 12_000},
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{}, cmp.Or(tt.age, 24*day))
			r.interval = "month"
			tt.story(r, r.subscribe("tokens", oneCent, tt.form))
			k := r.keeper(fullKey, 0, "tokens")
			k.WriteOffUpTo = map[string]decimal.Decimal{"tokens": decimal.NewFromInt(50_000)}
			r.round(k)
			r.round(k)
			r.hasBooks(tt.want)
			if tt.answer != nil {
				*tt.answer(k) = "waive"
				k.WriteOffUpTo["tokens"] = decimal.Zero
				r.round(k)
				r.hasBooks(books{Waived: tt.want.Asked})
			}
			if tt.cents > 0 { // otherwise there may be no invoice
				r.pays(tt.cents)
			}
		})
	}
}

// compareAt returns the customer's lines with usage at a time.
func (r *rig) compareAt(at time.Duration) (lines []verdict.Result) {
	r.sandbox.SetTime(r.zero.Add(at))
	for _, l := range r.compare(fullKey, feeds.Query{Customer: r.customer}).Lines {
		if !l.Quantity.IsZero() {
			lines = append(lines, l)
		}
	}
	return lines
}

// A person who has settled the bulk of a period isn't asked again about its last minute.
func TestRemainderAfterAPersonsWriteOff(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", oneCent, "")
	r.use("900", hour)
	r.cancelNow(sub, 2*hour, "")
	r.settle(fullKey)
	r.writeOff("waived", "900 no_line")
	r.send("7", 2*hour-30*time.Second, present)
	r.settle(fullKey)
	r.hasBooks(books{Waived: 907})
}
