package invoice_test

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/machine"
)

// These stories go on after something was decided. Package settle draws many more, without a database.

const (
	fullKey = "sk_test_weir"
	today   = 3*day + hour
)

var operator = machine.Operator{Actor: "operator", Reason: "a test"}

func (r *rig) text(sql string) string {
	return ok(fetch.Value[string](r.Context(), r.db.Pool(), "read", sql))
}

// writeOff has a person write off the last of some lines, before the policy has seen it.
func (r *rig) writeOff(intent string, listed ...string) {
	r.Helper()
	r.round(r.keeper(fullKey, 0))
	plan := store.PlanWriteOff(&r.unsettled(listed...)[len(listed)-1])
	plan.Intent = intent
	ok(0, r.apply(plan))
}

func (r *rig) source() string {
	return r.text(`SELECT invoice FROM weir.invoice_lines WHERE carried <> 0`)
}

// expire enqueues usage that the lane finds too old.
func (r *rig) expire(value string, at time.Duration) {
	r.db.Exec(r, `UPDATE weir.deliveries SET state = 'quarantined', quarantine_reason = 'timestamp_window' WHERE id = $1`,
		r.enqueue(value, at))
}

// finalizeDraft finalizes the only draft, and makes it due to be read.
func (r *rig) finalizeDraft() {
	id := r.text(`SELECT jsonb_object_keys(invoices_progress #> '{position,drafts}') FROM weir.reconcilers`)
	r.post(present, "/v1/invoices/"+id+"/pay", "")
	r.db.Exec(r, `
		UPDATE weir.reconcilers
		   SET invoices_progress = jsonb_set(invoices_progress, ARRAY['position', 'drafts', $1, 'due'], to_jsonb(now()))`, id)
}

// asEarlierRelease leaves only what a release before weir.terms has stored.
func (r *rig) asEarlierRelease() {
	r.db.Exec(r, `
		DELETE FROM weir.terms;
		UPDATE weir.reconcilers SET invoices_progress = invoices_progress - '{events,settled_at,waits}'::text[];
		UPDATE weir.invoice_lines SET facts = facts - 'Gap', decisions = NULL, carries = (carried <> 0)::int`)
}

func TestSettledInCents(t *testing.T) {
	pgtest.Long(t)
	corrected := func(intent, by string) func(*rig, object) {
		return func(r *rig, _ object) {
			r.use("1000", today)
			r.late("700")
			r.writeOff(intent, "700 late")
			r.late(by)
		}
	}
	unprorated := func(value string) func(*rig, object) {
		return func(r *rig, sub object) {
			r.use(value, hour)
			r.reprice(sub, 2*hour, oneCent, "proration_behavior=none")
		}
	}
	upgradedBetween := func(from time.Duration) func(*rig, object) {
		return func(r *rig, sub object) {
			r.use("8000", from)
			r.reprice(sub, from+hour, oneCent, "")
			r.use("-8000", from+2*hour)
		}
	}
	credited := func(r *rig, _ object) {
		r.use("6000", hour)
		r.use("7000", today)
		r.late("-5000")
		r.settle(fullKey)
		r.post(time.Since(r.zero), "/v1/credit_notes", "amount=5000&refund_amount=5000&invoice="+r.source())
	}
	rejected := func(r *rig) int64 {
		item := r.claim(r.enqueue("500", hour), hour)
		ok(r.store.Reject(r.Context(), []machine.Failure{{Ref: item.Ref(), Code: "invalid"}}))
		return item.ID
	}
	for name, tt := range map[string]struct {
		meter, form, interval, choice string
		age                           time.Duration
		story                         func(*rig, object)
		cents                         int64
		books                         books
	}{
		"taken back after a classic upgrade":  {form: classicMode, story: upgradedBetween(hour)},
		"the same in the open period":         {form: classicMode, story: upgradedBetween(today)},
		"taken back after a flexible upgrade": {story: upgradedBetween(hour), cents: 8000, books: books{Asked: -8000}},
		"dropped, and billed in its own period": {form: classicMode, cents: 900, story: func(r *rig, sub object) {
			r.use("900", today)
			r.reprice(sub, today+hour, oneCent, "")
		}},
		"the same level again, and gone without an invoice": {
			meter: "seats", cents: 200, books: books{Asked: 200},
			story: func(r *rig, sub object) {
				r.use("200", hour)
				r.use("200", day+time.Second)
				r.cancelNow(sub, day+5*hour, "")
			},
		},
		"a refund by hand that turns out to be wrong": {
			cents: 30_000, books: books{Waived: -20_000, Asked: 20_000},
			story: func(r *rig, _ object) {
				r.use("30000", hour)
				r.late("-20000")
				r.writeOff("billed_by_hand", "-20000 late")
				r.late("20000")
			},
		},
		"a level that fell too late": {meter: "seats", cents: 12, books: books{Asked: -9}, story: func(r *rig, _ object) {
			r.use("12", hour)
			r.send("3", 2*hour, present)
		}},
		"a credit on a line that is waived with as much usage": {
			choice: "waive", books: books{Waived: 500, Asked: -500},
			story: func(r *rig, sub object) {
				const at = day + 2*hour
				const credit = `{"customer": %q, "meter": "tokens", "value": "-500", "timestamp": %d}`
				item := r.claim(r.insert(ledger.Carry, fmt.Sprintf(credit, r.customer, r.zero.Add(at).Unix())), at)
				r.deliver(item, at)
				r.accept(item, at)
				r.use("500", at+hour)
				r.cancelNow(sub, at+4*hour, "")
			},
		},
		"a credit, and then a credit note": {story: credited, cents: 13_000, books: books{Asked: -5000}},
		"the same without events": {cents: 13_000, books: books{Asked: -5000}, story: func(r *rig, sub object) {
			credited(r, sub)
			r.settle("rk_test_subscriptions")
			r.carried("-5000 5000")
		}},
		"a carry, and then a void": {cents: 1000, books: books{Asked: 1000}, story: func(r *rig, sub object) {
			r.update(sub, hour, "default_payment_method="+invoicing.Declined)
			r.use("300", hour)
			r.update(sub, 2*day, "default_payment_method=pm_card_visa")
			r.use("1000", today)
			r.late("700")
			r.settle(fullKey)
			r.post(time.Since(r.zero), "/v1/invoices/"+r.source()+"/void", "")
		}},
		"a carry, and then no more coupon": {books: books{Waived: 700}, story: func(r *rig, sub object) {
			r.update(sub, hour, r.coupon("percent_off=50&duration=forever"))
			r.late("700")
			r.settle(fullKey)
			r.update(sub, time.Since(r.zero), "discounts=")
		}},
		"a correction with a later time exceeds its line": {
			cents: 8000, books: books{Asked: -2000},
			story: func(r *rig, _ object) {
				r.use("8000", hour)
				r.use("1000", day+hour)
				r.use("-3000", day+2*hour)
			},
		},
		"the same in a trial": {
			form: "trial_period_days=1", cents: 1000,
			story: func(r *rig, _ object) {
				r.use("-3000", hour)
				r.use("1000", day+hour)
			},
		},
		"the same beside less dropped usage": {
			form: classicMode, cents: 8100, books: books{Asked: -3000},
			story: func(r *rig, sub object) {
				r.use("8000", hour)
				r.use("100", day+hour)
				r.reprice(sub, day+2*hour, oneCent, "")
				r.use("-3000", day+3*hour)
			},
		},
		"a refund outlasts the line before it": {
			cents: 8000, books: books{Asked: -8000},
			story: func(r *rig, sub object) {
				upgradedBetween(hour)(r, sub)
				r.settle(fullKey)
				r.db.Exec(r, `UPDATE weir.invoice_lines SET period_start = period_start - interval '90 days',
					period_end = period_end - interval '90 days' WHERE result ->> 'invoiced' = '8000'`)
				k := r.withPolicy()
				k.Interval = hour
				r.round(k)
				r.unsettled("-8000 swallowed")
			},
		},
		"a declined pending upgrade": {
			interval: "week", age: 8 * day, cents: 500, books: books{Asked: 90_000},
			story: func(r *rig, sub object) {
				r.use("90000", hour)
				r.update(sub, hour, "default_payment_method="+invoicing.Declined)
				r.update(sub, 2*hour, "billing_cycle_anchor=now&payment_behavior=pending_if_incomplete")
				r.update(sub, 2*day, "default_payment_method=pm_card_visa")
				r.use("500", 3*day)
			},
		},
		"a trial that didn't end in a pause": {
			form: classicMode + "&trial_period_days=1&trial_settings[end_behavior][missing_payment_method]=pause" +
				"&default_payment_method=pm_card_visa",
			cents: 9000,
			story: func(r *rig, sub object) {
				r.use("9000", day+2*hour)
				r.interval = "year"
				r.reprice(sub, day+3*hour, oneCent, "")
			},
		},
		"written off, and an older draft is finalized": {
			choice: "carry", cents: 100, books: books{Waived: 5000},
			story: func(r *rig, sub object) {
				r.use("100", hour)
				r.use("5000", day+10*time.Minute)
				r.cancelNow(sub, day+20*time.Minute, "")
				r.post(2*day, "/v1/subscriptions", "customer="+r.customer+"&items[0][price]="+r.price("tokens", oneCent))
				r.writeOff("", "100 draft", "5000 no_line")
				r.asEarlierRelease()
				r.db.Exec(r, `
					UPDATE weir.invoice_lines SET part = 'tokens/no_line/0', facts = jsonb_set(facts, '{Line,Item}', '"tokens/no_line/0"')
					 WHERE written_off > 0`)
				r.finalizeDraft()
			},
		},
		"dropped and invoiced before the upgrade": {
			form: classicMode, books: books{Asked: 90_000},
			story: func(r *rig, sub object) {
				r.use("90000", hour)
				r.reprice(sub, 2*hour, oneCent, "")
				r.round(r.keeper(fullKey, 0))
				r.asEarlierRelease()
			},
		},
		"written off and abandoned, and more comes late": {cents: 500, story: func(r *rig, _ object) {
			id := rejected(r)
			r.writeOff("", "500 rejected")
			ok(0, r.store.Abandon(r.Context(), id, machine.Rejected, operator))
			r.late("500")
		}},
		"late beside a rejected item": {cents: 400, books: books{Asked: 500}, story: func(r *rig, _ object) {
			rejected(r)
			r.late("400")
		}},
		"waived by a person, and corrected": {story: corrected("waived", "-200"), cents: 1000, books: books{Waived: 500}},
		"billed by hand, and corrected":     {story: corrected("billed_by_hand", "-700"), cents: 300, books: books{Waived: 700}},
		"written off, and corrected":        {story: corrected("", "-200"), cents: 1000, books: books{Waived: 700, Asked: -200}},
		"a correction after 44 days": {interval: "month", age: 45 * day, cents: 1500, story: func(r *rig, _ object) {
			r.use("1000", 20*day)
			r.use("800", 44*day)
			r.expire("-300", day)
		}},
		"released after 42 days of a year": {interval: "year", age: 43 * day, cents: 500, story: func(r *rig, _ object) {
			r.expire("500", day)
		}},
		"unpaid, with little usage": {
			interval: "week", age: 47 * day, books: books{Asked: 40},
			story: func(r *rig, sub object) {
				r.update(sub, 8*day, "default_payment_method="+invoicing.Declined)
				r.use("10", 13*day)
				r.use("40", 37*day)
			},
		},
		"a level that is corrected after 44 days": {
			meter: "seats", interval: "month", age: 45 * day, cents: 47, books: books{Asked: 8},
			story: func(r *rig, _ object) {
				r.use("47", 11*day)
				r.expire("55", 12*day)
			},
		},
		"the seller waives":  {choice: "waive", story: unprorated("90000"), books: books{Waived: 90_000}},
		"the seller carries": {choice: "carry", story: unprorated("90000"), cents: 90_000},
		"the seller asks":    {choice: "ask", story: unprorated("9"), books: books{Asked: 9}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{}, cmp.Or(tt.age, present))
			r.interval = tt.interval
			r.choice = tt.choice
			tt.story(r, r.subscribe(cmp.Or(tt.meter, "tokens"), oneCent, tt.form))
			r.settle(fullKey)
			r.pays(tt.cents)
			r.hasBooks(tt.books)
		})
	}
}

// A period owes its keys or its maximum once. Before a classic change there are the users 1 to 5, and then three from
// some number on.
func TestPeakAcrossAClassicChange(t *testing.T) {
	pgtest.Long(t)
	for name, tt := range map[string]struct {
		aggregate string
		then      int
		cents     int64
	}{
		"other users":    {aggregate: "unique", then: 6, cents: 8},
		"some return":    {aggregate: "unique", then: 4, cents: 6},
		"a lower peak":   {aggregate: "max", then: 1, cents: 5},
		"a greater peak": {aggregate: "max", then: 5, cents: 7},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			sub := r.subscribe("tokens", oneCent, classicMode)
			r.reprice(sub, today+hour, oneCent, "")
			r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('tokens', $1, 'test', '0')`, tt.aggregate)
			r.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) SELECT $1, unnest($2::timestamptz[])`,
				r.customer, []time.Time{r.zero.Add(3 * day), r.zero.Add(today + hour), r.zero.Add(4 * day)})
			const users = `
				INSERT INTO weir.usage (tenant_key, meter, key, value, at)
				SELECT $1, 'tokens', n, n, $2 FROM generate_series($3::int, $4) n`
			r.db.Exec(t, users, r.customer, r.zero.Add(today), 1, 5)
			r.db.Exec(t, users, r.customer, r.zero.Add(today+2*hour), tt.then, tt.then+2)
			r.sendCounted(present - hour)
			r.settle(fullKey)
			r.pays(tt.cents)
			r.hasBooks(books{})
		})
	}
}

func TestHoldInAnotherDatabaseStopsACarry(t *testing.T) {
	pgtest.Long(t)
	a, b := newPair(t)
	b.send("7", hour, 2*day)
	b.db.Exec(t, `INSERT INTO weir.holds (tenant_key, exporter, actor, reason) VALUES ('t', '', 'operator', 'a dispute')`)
	a.settle(fullKey, a.before(b).Databases...)
	a.hasBooks(books{Waiting: 7})
	b.db.Exec(t, `DELETE FROM weir.holds`)
	a.settle(fullKey, a.before(b).Databases...)
	a.carried("7")
}

// Somebody else has added 700 to the next line, which may be the late usage. Only a person can tell.
func TestUnbalancedAccountWaitsForAPerson(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", oneCent, "")
	r.use("10", day+hour)
	r.post(day+2*hour, "/v1/billing/meter_events", "event_name=tokens&payload[value]=700&payload[stripe_customer_id]="+r.customer)
	r.late("700")
	k := r.withPolicy()
	k.Interval = hour
	r.policyDoes(k, "carried 0, off 0, policy 0, person 2")
	ok(0, r.apply(store.PlanWriteOff(&r.unsettled("700 late", "-700 more_at_provider")[1])))
	r.due()
	r.round(k)
	r.carried("700")
}

// A declined upgrade divides a period without an edge. Its void invoice is the only problem.
func TestPeakGoesOnAfterADeclinedUpgrade(t *testing.T) {
	pgtest.Long(t)
	r := newRigAt(t, sandbox.Readings{}, 8*day)
	r.interval = "week"
	sub := r.subscribe("tokens", oneCent, "")
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('tokens', 'max', 'test', '0')`)
	r.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ($1, $2), ($1, $3)`, r.customer, r.zero, r.zero.Add(week))
	peak := func(value int, at time.Duration) {
		r.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ($1, 'tokens', $2, $3)`,
			r.customer, value, r.zero.Add(at))
		r.sendCounted(at)
	}
	peak(450, hour)
	r.update(sub, hour, "default_payment_method="+invoicing.Declined)
	r.update(sub, 2*hour, "billing_cycle_anchor=now&payment_behavior=pending_if_incomplete")
	r.update(sub, 2*day, "default_payment_method=pm_card_visa")
	peak(475, 3*day)
	r.round(r.withPolicy())
	r.unsettled("450 void")
	alone := feeds.Query{Invoice: r.text(`SELECT invoice FROM weir.invoice_lines WHERE result ->> 'invoiced' = '25'`)}
	r.reports(r.compare(fullKey, alone), "equal 25/25")
	r.pays(25)
}
