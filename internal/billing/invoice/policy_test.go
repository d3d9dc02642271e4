package invoice_test

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	contracts "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
	"github.com/weir-relay/weir/machine"
)

// withPolicy returns a keeper that carries the rig's meter forward, and writes off up to 150.
func (r *rig) withPolicy() *invoice.Keeper {
	k := r.keeper("sk_test_weir", 0, r.meter)
	k.WriteOffUpTo = map[string]decimal.Decimal{r.meter: decimal.NewFromInt(150)}
	return k
}

// policyDoes runs two rounds, and checks what is recorded and how many lines wait for the policy and for a person.
func (r *rig) policyDoes(k *invoice.Keeper, want string) {
	r.Helper()
	for range 2 {
		if out, _ := r.round(k); out.Problem != "" {
			r.Error(out.Problem)
		}
		var carried, writtenOff decimal.Decimal
		for _, m := range ok(store.Months(r.Context(), r.relay, store.Filter{})) {
			carried = carried.Add(m.Carried)
			writtenOff = writtenOff.Add(m.WrittenOff)
			if m.ByPolicy != m.Decisions {
				r.Errorf("a decision isn't recorded as the policy's: %+v", m)
			}
		}
		s := ok(store.Summarize(r.Context(), r.relay))[0]
		got := fmt.Sprintf("carried %s, off %s, policy %d, person %d", carried, writtenOff, s.Settling, s.Unsettled)
		if got != want {
			r.Fatalf("got %q, want %q", got, want)
		}
	}
}

func (r *rig) upgrade(sub object, at time.Duration, form string) { r.reprice(sub, at, plain, form) }

func (r *rig) reprice(sub object, at time.Duration, amounts, form string) {
	price := r.price(r.meter, amounts)
	item := "items[0][id]=" + sub.Items.Data[0].ID + "&items[0][price]=" + price
	r.post(at, "/v1/subscriptions/"+sub.ID, item+"&"+form)
	r.db.Exec(r, `
		INSERT INTO weir.periods
		       (exporter, subscription, item, begins, ends, customer, meter, price, added, repriced, flexible, seen_at)
		VALUES ('stripe', $1, '', $2, $3, $4, '', $5, $2, true, true, $2)`,
		sub.ID, r.zero.Add(at), r.zero.Add(at.Truncate(day)+day), r.customer, price)
}

func (r *rig) cancelNow(sub object, at time.Duration, query string) {
	r.request("DELETE", at, "/v1/subscriptions/"+sub.ID+"?"+query, "")
}

func (r *rig) subscribeAgain(at time.Duration, form string) object {
	return r.post(at, "/v1/subscriptions", "customer="+r.customer+"&items[0][price]="+r.price(r.meter, plain)+"&"+form)
}

// Each change comes unannounced at the second hour, after 100 were sent. The usage of its last minutes follows it.
func TestStandingPolicy(t *testing.T) {
	pgtest.Long(t)
	const at = 2 * hour
	upgrade := func(r *rig, sub object) { r.upgrade(sub, at, "") }
	cancel := func(r *rig, sub object) { r.cancelNow(sub, at, "invoice_now=true") }
	leave := func(r *rig, sub object) { r.cancelNow(sub, at, "") }
	reset := func(r *rig, sub object) { r.post(at, "/v1/subscriptions/"+sub.ID, "billing_cycle_anchor=now") }
	for name, tt := range map[string]struct {
		readings          sandbox.Readings
		meter, form, last string
		change, then      func(*rig, object)
		want              string
	}{
		"classic upgrade":  {form: classicMode, change: upgrade, want: "carried 107, off 0, policy 0, person 0"},
		"flexible upgrade": {change: upgrade, want: "carried 7, off 0, policy 0, person 0"},
		"classic, the line shows the whole period": {
			readings: sandbox.Readings{WholePeriodLines: true}, form: classicMode, change: upgrade,
			want: "carried 107, off 0, policy 0, person 0",
		},
		"flexible, the line shows the whole period": {
			readings: sandbox.Readings{WholePeriodLines: true}, change: upgrade,
			want: "carried 7, off 0, policy 0, person 0",
		},
		"the same, once weir.periods has forgotten the change": {
			readings: sandbox.Readings{WholePeriodLines: true}, change: upgrade,
			then: func(r *rig, _ object) { r.db.Exec(r, `DELETE FROM weir.periods`) },
			want: "carried 7, off 0, policy 0, person 0",
		},
		"an invoice item without a quantity has billed what came in time": {
			readings: sandbox.Readings{BareInvoiceItems: true}, change: upgrade,
			want: "carried 0, off 7, policy 0, person 0",
		},
		"without proration": {
			change: func(r *rig, sub object) { r.upgrade(sub, at, "proration_behavior=none") },
			want:   "carried 0, off 0, policy 0, person 1",
		},
		"as much in the new price's first minute as misses its end": {
			change: upgrade,
			then: func(r *rig, _ object) {
				r.send("5", at+20*time.Second, 3*hour)
				r.send("5", day-hour, day+10*time.Minute)
			},
			want: "carried 12, off 0, policy 0, person 0",
		},
		"a correction of as much as the new price's first minute has": {
			change: upgrade, last: "-7",
			then: func(r *rig, _ object) { r.send("7", at+20*time.Second, 3*hour) },
			want: "carried -7, off 0, policy 0, person 0",
		},
		"classic, to a yearly price": {
			form: classicMode,
			change: func(r *rig, sub object) {
				yearly := r.post(0, "/v1/prices", "currency=usd&product_data[name]=p&recurring[interval]=year&"+
					"recurring[usage_type]=metered&recurring[meter]=mtr_test_tokens&"+plain)
				r.post(at, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+yearly.ID)
			},
			want: "carried 107, off 0, policy 0, person 0",
		},
		"anchor reset":       {change: reset, want: "carried 7, off 0, policy 0, person 0"},
		"a count":            {meter: "calls", change: reset, want: "carried 1, off 0, policy 0, person 0"},
		"a level":            {meter: "seats", change: reset, want: "carried 0, off 0, policy 0, person 1"},
		"cancellation":       {change: cancel, want: "carried 0, off 7, policy 0, person 0"},
		"above the limit":    {change: cancel, last: "151", want: "carried 0, off 0, policy 0, person 1"},
		"a refund is due":    {change: cancel, last: "-7", want: "carried 0, off 0, policy 0, person 1"},
		"without an invoice": {change: leave, want: "carried 0, off 0, policy 0, person 1"},
		"back, not yet invoiced": {
			change: leave, then: func(r *rig, _ object) { r.subscribeAgain(3*day, "") },
			want: "carried 0, off 0, policy 0, person 1",
		},
		"back and invoiced": {
			change: leave, then: func(r *rig, _ object) { r.subscribeAgain(day, "") },
			want: "carried 0, off 0, policy 0, person 1",
		},
		"a level, and gone twice": {
			meter: "seats", change: leave,
			then: func(r *rig, _ object) {
				sub := r.subscribeAgain(4*hour, "")
				r.send("20", 5*hour, 5*hour)
				r.cancelNow(sub, 6*hour, "")
			},
			want: "carried 0, off 0, policy 0, person 2",
		},
		"still under way": {
			change: cancel, then: func(r *rig, _ object) { r.enqueue("2", hour) },
			want: "carried 0, off 0, policy 1, person 0",
		},
		"lost by the provider": {
			change: cancel, then: func(r *rig, _ object) { r.accept(r.claim(r.enqueue("2", hour), hour), hour) },
			want: "carried 0, off 0, policy 0, person 1",
		},
		"deleted customer": {
			change: leave,
			then: func(r *rig, _ object) {
				item := r.claim(r.enqueue("2", hour), 3*hour)
				refusal := machine.Failure{Ref: item.Ref(), Code: "customer_not_found"}
				ok(r.store.Reject(r.Context(), []machine.Failure{refusal}))
				ok(0, r.store.Abandon(r.Context(), item.ID, machine.Rejected, machine.Operator{Actor: "weir", Reason: "gone"}))
				r.request("DELETE", 3*hour, "/v1/customers/"+r.customer, "")
			},
			want: "carried 0, off 0, policy 0, person 1",
		},
		"trial ended early": {
			form: "trial_period_days=1", last: "-7",
			change: func(r *rig, sub object) { r.post(at, "/v1/subscriptions/"+sub.ID, "trial_end=now") },
			want:   "carried 0, off 0, policy 0, person 0",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, tt.readings, present)
			sub := r.subscribe(cmp.Or(tt.meter, "tokens"), plain, tt.form)
			r.send("100", hour, hour)
			tt.change(r, sub)
			r.send(cmp.Or(tt.last, "7"), at-5*time.Minute, at+10*time.Minute)
			if tt.then != nil {
				tt.then(r, sub)
			}
			r.policyDoes(r.withPolicy(), tt.want)
		})
	}
}

// The limit holds for all of a line's usage, however it arrives. What the policy fails to settle goes to a person.
func TestPolicyLimitAddsUp(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	k := r.withPolicy()
	k.CarryForward = nil
	r.send("100", hour, 2*day)
	r.policyDoes(k, "carried 0, off 100, policy 0, person 0")
	r.send("-10", hour, present)
	r.policyDoes(k, "carried 0, off 90, policy 0, person 0")
	r.send("61", hour, present) // 10 of it restore what was waived
	r.policyDoes(k, "carried 0, off 100, policy 0, person 1")
	r.enqueue("1", day+hour)
	r.policyDoes(k, "carried 0, off 100, policy 1, person 1")
	r.db.Exec(t, `UPDATE weir.invoice_lines SET policy_until = policy_until - interval '1 day'`)
	r.policyDoes(k, "carried 0, off 100, policy 0, person 2")
}

func TestCarriedUsageKeepsItsTenantAndDimensions(t *testing.T) {
	r := newKept(t)
	r.subscribe("tokens", plain, "")
	send := func(tenant, region, value string, at time.Duration) {
		const form = `{"customer": %q, "meter": "tokens", "value": %q, "timestamp": %d, "dimensions": {"region": %q}}`
		payload := fmt.Sprintf(form, r.customer, value, r.zero.Add(hour).Unix(), region)
		item := r.claim(ok(fetch.Value[int64](t.Context(), r.db.Pool(), "enqueue",
			`SELECT weir.enqueue($1, $2, 'test', '1', $3::jsonb)`, tenant, value, payload)), at)
		r.deliver(item, at)
		r.accept(item, at)
	}
	send("t1", "eu", "100", hour)
	send("t2", "us", "900", 2*day)
	send("t2", "eu", "30", 2*day)
	k := r.keeper("sk_test_weir", 0, "tokens")
	r.round(k)
	send("t1", "us", "4", present)
	send("t2", "us", "5", present)
	r.policyDoes(k, "carried 939, off 0, policy 0, person 0")
	got := ok(fetch.Value[string](t.Context(), r.db.Pool(), "read carries", `
		SELECT string_agg(concat_ws(' ', tenant_key, payload #>> '{dimensions,region}', payload ->> 'value'),
		                  ', ' ORDER BY id)
		  FROM weir.outbox WHERE subject_kind = 'carry'`))
	if want := "t2 eu 30, t2 us 900, t2 us 5, t1 us 4"; got != want {
		t.Errorf("carried %q, want %q", got, want)
	}
}

// No policy hides that a payer's usage is on two finalized lines, or on none.
func TestUsageEndsOnExactlyOneLine(t *testing.T) {
	pgtest.Long(t)
	vouch := func(r *rig) {
		r.db.Exec(r, `INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('t', $1, true)`, r.customer)
		r.db.Exec(r, `UPDATE weir.payers SET since = '-infinity', noted_at = noted_at - interval '4 days'`)
	}
	for name, tt := range map[string]struct {
		story func(*rig, object)
		want  []string
	}{
		"overlapping subscriptions": {want: []string{"-10 billed_twice"}, story: func(r *rig, _ object) {
			r.send("3", hour, hour)
			r.subscribeAgain(2*hour, "")
			r.send("10", 3*hour, 3*hour)
		}},
		"a trial overlaps": {story: func(r *rig, _ object) {
			r.subscribeAgain(2*hour, "trial_period_days=1")
			r.send("10", 3*hour, 3*hour)
		}},
		"no price": {want: []string{"1 no_price"}, story: func(r *rig, _ object) {
			vouch(r)
			r.meter = "calls"
			r.send("1", 3*day+hour, 3*day+hour)
		}},
		"no price, and nobody vouches": {story: func(r *rig, _ object) {
			r.meter = "calls"
			r.send("1", hour, hour)
		}},
		"no subscription": {want: []string{"10 no_subscription"}, story: func(r *rig, sub object) {
			vouch(r)
			r.cancelNow(sub, hour, "invoice_now=true")
			r.send("10", 2*day, 2*day)
		}},
		"just cancelled": {story: func(r *rig, sub object) {
			vouch(r)
			r.cancelNow(sub, 3*day+2*hour, "invoice_now=true")
			r.send("10", 3*day+3*hour, 3*day+3*hour)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newKept(t)
			tt.story(r, r.subscribe("tokens", plain, ""))
			r.policyDoes(r.withPolicy(), fmt.Sprintf("carried 0, off 0, policy 0, person %d", len(tt.want)))
			for _, line := range r.unsettled(tt.want...) {
				if plan := r.planCarry(&line); plan.Refused == "" {
					t.Errorf("%+v", plan.Decision)
				}
			}
			r.unsettled(tt.want...)
		})
	}
}

// Late usage is carried into a contract that goes on, and written off after one that has ended.
func TestStandingPolicyAtMetronome(t *testing.T) {
	r := newContracted(t, contracts.Invoicing{})
	for value, terms := range map[string]contracts.Contract{"5": {}, "7": {To: r.zero.Add(week)}} {
		r.contract(terms, nil, contracts.Product{})
		r.send(r.customer, value, "a", week-hour, week+25*hour)
	}
	k := r.keeper(0, "tokens")
	k.WriteOffUpTo = map[string]decimal.Decimal{"tokens": decimal.NewFromInt(7)}
	r.round(k)
	r.unsettled()
	r.carried("5")
}

// The sweep finds usage for which a paid subscription has no price, also in a lane that has never sent anything.
func TestSweepFindsUnsentUsageWithoutAPrice(t *testing.T) {
	r := newKept(t)
	gratis := r.price("calls", "unit_amount=0")
	r.subscribe("calls", plain, "items[0][price]="+gratis)
	r.subscribe("calls", plain, "trial_period_days=9")
	r.cancelNow(r.subscribe("calls", plain, ""), 0, "")
	r.subscribe("calls", plain, "")
	r.db.Exec(t, `
		INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('tokens', 'sum', 'test', '0');
		INSERT INTO weir.customers (tenant_key, customer, mirrored) SELECT n, 'cus_' || n, true FROM generate_series(1, 4) n;
		UPDATE weir.payers SET subscribed = '{"tokens": "{}"}';
		INSERT INTO weir.usage (tenant_key, meter, value, at)
		SELECT tenant_key, 'tokens', 90000, now() - interval '1 day' FROM weir.customers`)
	ok(0, (&count.Counter{DB: r.relay}).Once(t.Context()))
	r.round(r.answering(gratis, "no_subscription"))
	got := ok(ledger.Part{DB: r.relay, Lane: "stripe"}.Unpriced(t.Context()))
	if len(got) != 1 || got[0].Customer != r.customer || got[0].Amount.String() != "90000" {
		t.Errorf("got %+v", got)
	}
}

// If the last line shows a level from the minute of the cancellation, that level is billed, and not written off too.
func TestLevelInTheMinuteOfACancellation(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{CutAtSecond: true, LastInvoiceHasGrace: true}, present)
	sub := r.subscribe("seats", plain, "")
	r.send("7", hour, hour)
	r.send("7", 2*hour-10*time.Second, 2*hour-5*time.Second)
	r.cancelNow(sub, 2*hour, "invoice_now=true")
	r.policyDoes(r.withPolicy(), "carried 0, off 0, policy 0, person 0")
}

// If the line lacks that level, only the difference is owed.
func TestMissedLevelOfACancellationIsOwedOnce(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("seats", plain, "")
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('seats', 'last', 'test', '0')`)
	r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', $1)`, r.customer)
	r.countAndSend(7, hour, hour)
	r.cancelNow(sub, 2*hour, "invoice_now=true")
	r.countAndSend(9, 2*hour-10*time.Second, 4*hour)
	r.db.Exec(t, `INSERT INTO weir.edges VALUES ('t', $1)`, r.zero.Add(2*hour))
	r.policyDoes(r.withPolicy(), "carried 0, off 2, policy 0, person 0")
}

// A window that has sent nothing belongs to its own period, even if it has usage in that period's last minute.
func TestPeakOfTheLastMinuteStaysInItsPeriod(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, classicMode)
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('tokens', 'max', 'test', '0')`)
	r.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t', $1)`, r.customer)
	for at, kind := range map[time.Duration]string{
		0: "period", 2 * hour: "price", day: "period", day + 2*hour: "period", 2 * day: "period",
	} {
		r.db.Exec(t, `INSERT INTO weir.edges VALUES ('t', $1, $2)`, r.zero.Add(at), kind)
	}
	r.countAndSend(71, hour, hour)
	r.countAndSend(71, day-5*time.Second, day)
	r.countAndSend(62, day+hour, day+hour)
	r.upgrade(sub, day+2*hour, "")
	r.countAndSend(60, day+3*hour, day+3*hour)
	r.policyDoes(r.withPolicy(), "carried 2, off 0, policy 0, person 0")
}

// While the invoice of a later period is awaited, usage that was written off or carried stays so.
func TestComingInvoiceUndoesNoDecision(t *testing.T) {
	r := newKept(t)
	first := r.subscribe("tokens", plain, classicMode)
	r.send("100", hour, hour)
	r.cancelNow(first, 2*hour, "")
	second := r.subscribeAgain(3*hour, classicMode)
	r.send("30", 4*hour, 4*hour)
	r.upgrade(second, 5*hour, "")
	k := r.withPolicy()
	k.CarryForward = nil
	k.Uninvoiced = "waive"
	k.Dropped = "waive"
	r.policyDoes(k, "carried 0, off 130, policy 0, person 0")
	r.cancelNow(second, present, "")
	r.policyDoes(k, "carried 0, off 130, policy 0, person 0")
}

// Usage that was waived isn't billed because a correction has come and gone.
func TestReopenedWriteOffIsNotCarried(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, classicMode)
	r.send("100", hour, hour)
	r.upgrade(sub, 2*hour, "")
	k := r.withPolicy()
	k.CarryForward = nil
	k.Dropped = "waive"
	r.policyDoes(k, "carried 0, off 100, policy 0, person 0")
	k = r.withPolicy()
	r.send("-30", hour, present)
	r.policyDoes(k, "carried 0, off 70, policy 0, person 0")
	r.send("30", hour, present)
	r.policyDoes(k, "carried 0, off 100, policy 0, person 0")
}

// An application may start the new subscription first, and cancel the old one a moment later.
func TestLevelOfOverlappingSubscriptions(t *testing.T) {
	for overlap, people := range map[time.Duration]int{10 * time.Minute: 0, 2 * hour: 1} {
		t.Run(overlap.String(), func(t *testing.T) {
			r := newKept(t)
			old := r.subscribe("seats", plain, "")
			r.send("40", hour, hour)
			r.subscribeAgain(2*hour, "")
			r.send("40", 2*hour+time.Minute, 2*hour+time.Minute)
			r.cancelNow(old, 2*hour+overlap, "invoice_now=true")
			r.policyDoes(r.withPolicy(), fmt.Sprintf("carried 0, off 0, policy 0, person %d", people))
		})
	}
}

// A second sign-up minutes after the first replaces nothing: the customer pays for one level twice.
func TestLevelOfADoubleSignUp(t *testing.T) {
	r := newKept(t)
	first := r.subscribe("seats", plain, "")
	r.subscribeAgain(2*time.Minute, "")
	r.send("40", 5*time.Minute, 5*time.Minute)
	r.cancelNow(first, 30*time.Minute, "invoice_now=true")
	r.round(r.withPolicy())
	r.unsettled("-40 billed_twice")
}
