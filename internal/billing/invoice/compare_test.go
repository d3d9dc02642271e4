package invoice_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/machine"
)

const (
	plain   = "unit_amount=1"
	divided = "unit_amount=1&transform_quantity[divide_by]=100&transform_quantity[round]=up"
)

// Usage that arrives in time is never reported as a difference, whichever way Stripe works.
func TestEqualUnderEveryReading(t *testing.T) {
	tiers := "billing_scheme=tiered&tiers_mode=graduated&tiers[7][up_to]=inf"
	for i := range 7 { // with their flat fees, more lines than an invoice embeds
		tiers += fmt.Sprintf("&tiers[%d][up_to]=%d&tiers[%[1]d][flat_amount]=1", i, 10*(i+1))
	}
	for name, readings := range map[string]sandbox.Readings{
		"defaults": {},
		"others":   {CutAtSecond: true, BoundInEarlier: true, QuantityDecimal: true, TransformedQuantity: true, ThresholdRemainders: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, readings)
			var customers []string
			for _, c := range [][3]string{
				{"tokens", tiers}, {"calls", plain}, {"seats", plain}, {"tokens", divided}, {"tokens", plain, "items[0][billing_thresholds][usage_gte]=50"},
			} {
				r.subscribe(c[0], c[1], c[2])
				r.send("100", hour, hour)
				r.send("20.5", 3*hour, 3*hour)
				customers = append(customers, r.customer)
			}
			want := [][]string{{"equal 120/120.5.the invoice shows no fraction"}, {"equal 2/2."}, {"equal 20/20.5."}, {"equal 120/120.5.compared before"}, {"threshold invoice", "equal 120/120.5."}}
			if readings.QuantityDecimal {
				want = [][]string{{"equal 120.5/120.5."}, {"equal 2/2."}, {"equal 20.5/20.5."}, {"equal 2/2.compared after"}, {"threshold invoice", "equal 20.5/120.5.this line and the period's threshold invoices"}}
			}
			for i := range customers {
				r.customer = customers[i]
				r.wants(want[i]...)
			}
		})
	}
}

// Late usage counts only if it changes what a price that divides would bill.
func TestLateUsageOfADividedPrice(t *testing.T) {
	for late, want := range map[string]string{"50": "equal 0/0.compared after", "250": "differs 0/250 late -250.compared before"} {
		t.Run(late, func(t *testing.T) {
			r := newRig(t, sandbox.Readings{TransformedQuantity: true})
			r.subscribe("tokens", divided+"&transform_quantity[round]=down", "")
			r.send(late, hour, day+2*hour)
			r.wants(want)
		})
	}
}

func TestCauses(t *testing.T) {
	r := newRig(t, sandbox.Readings{})
	r.subscribe("tokens", plain, "")
	by := machine.Operator{Actor: "ann", Reason: "a test"}
	failure := func(item machine.Item) []machine.Failure {
		return []machine.Failure{{Ref: item.Ref(), Code: "refused"}}
	}
	r.send("1", hour, hour)
	r.enqueue("2", hour)
	ok(r.store.Reject(t.Context(), failure(r.claim(r.enqueue("4", hour), hour))))
	ok(r.store.Doubt(t.Context(), failure(r.claim(r.enqueue("8", hour), hour))))
	ok(r.store.Quarantine(t.Context(), []machine.Hold{{Ref: new(r.claim(r.enqueue("16", hour), hour)).Ref(), Code: "held"}}))
	abandoned := r.claim(r.enqueue("1000", hour), hour)
	ok(r.store.Reject(t.Context(), failure(abandoned)))
	if err := r.store.Abandon(t.Context(), abandoned.ID, machine.Rejected, by); err != nil {
		t.Fatal(err)
	}
	cancelled := r.send("2000", hour, hour)
	cancel := r.claim(r.insert("adjustment", fmt.Sprintf(`{"meter": "tokens", "cancel": %q}`, cancelled.Identifier())), 2*hour)
	r.post(2*hour, "/v1/billing/meter_event_adjustments", "event_name=tokens&type=cancel&cancel[identifier]="+cancelled.Identifier())
	r.accept(cancel, 2*hour)
	r.send("32", hour, day+hour-30*time.Second)
	r.send("64", hour, day+2*hour)
	r.send("4000", day+hour, day+2*hour)
	r.wants("differs 1/127 late -64 rejected -4 unsent -2 just_before -32 quarantined -16 uncertain -8.")
}

func TestDifferences(t *testing.T) {
	swap := func(r *rig, sub object) {
		r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	}
	foreign := func(r *rig, value string) {
		r.post(hour, "/v1/billing/meter_events", "event_name=tokens&payload[stripe_customer_id]="+r.customer+"&payload[value]="+value)
	}
	const classic, threshold = "billing_mode[type]=classic", "items[0][billing_thresholds][usage_gte]=50"
	for name, tt := range map[string]struct {
		readings    sandbox.Readings
		meter, form string
		then        func(*rig, object) // after 100 were sent in time
		want        []string
	}{
		"another sender": {then: func(r *rig, _ object) { foreign(r, "5") }, want: []string{"differs 105/100 more_at_provider 5."}},
		"dropped":        {then: func(r *rig, _ object) { r.accept(r.claim(r.enqueue("7", hour), hour), hour) }, want: []string{"differs 100/107 less_at_provider -7."}},
		"negative total": {then: func(r *rig, _ object) { r.send("-130", hour, hour) }, want: []string{"equal 0/0."}},
		"late fraction":  {then: func(r *rig, _ object) { r.send("0.5", hour, day+2*hour) }, want: []string{"differs 100/100.5 late -0.5."}},
		"unsent cancellation": {then: func(r *rig, _ object) {
			item := r.send("7", hour, hour)
			r.insert("adjustment", fmt.Sprintf(`{"meter": "tokens", "cancel": %q}`, item.Identifier()))
		}, want: []string{"differs 107/100 unsent 7."}},
		"one of two in flight": {then: func(r *rig, _ object) {
			r.deliver(r.claim(r.enqueue("3", hour), hour), hour)
			r.claim(r.enqueue("4", hour), hour)
		}, want: []string{"differs 103/107 unsent -7?."}},
		"late level": {meter: "seats", then: func(r *rig, _ object) { r.send("30", 2*hour, day+2*hour) }, want: []string{"differs 100/30 late 70."}},
		"levels in one second": {meter: "seats", then: func(r *rig, _ object) {
			first := r.claim(r.enqueue("1", 2*hour), 2*hour)
			r.send("2", 2*hour, 2*hour)
			r.deliver(first, 3*hour)
			r.accept(first, 3*hour)
		}, want: []string{"differs 1/2 same_second -1."}},
		"cut at the minute": {then: func(r *rig, _ object) {
			r.send("7", day-5*time.Second, day)
			r.sandbox.Advance(day + 2*hour)
		}, want: []string{"equal 100/100.", "equal 7/7."}},
		"cut at the second": {readings: sandbox.Readings{CutAtSecond: true}, then: func(r *rig, _ object) {
			r.send("7", day-5*time.Second, day)
			r.sandbox.Advance(day + 2*hour)
		}, want: []string{"differs 107/100 at_end 7.", "differs 0/7 at_start -7."}},
		"price change": {then: func(r *rig, sub object) {
			swap(r, sub)
			r.send("7", 3*hour, day+10*time.Minute)
		}, want: []string{"equal 100/100.", "differs 0/7 during_grace -7."}},
		"price change, classic": {form: classic, then: swap, want: []string{"equal 0/0.the line starts later", "before the line's period ended"}},
		"price change, whole period": {readings: sandbox.Readings{WholePeriodLines: true}, form: classic, then: swap,
			want: []string{"differs 0/100 less_at_provider -100.", "before the line's period ended"}},
		"removed price differs": {then: func(r *rig, sub object) { foreign(r, "5"); swap(r, sub) }, want: []string{"not_compared 105/0 unexplained 5?.weir recorded 100, but the invoice may rightly differ, since the line is an invoice item", "equal 0/0."}},
		"trial":                 {readings: sandbox.Readings{EmptyTrialLines: true}, form: "trial_period_days=1", want: []string{"not_compared 0/0.the period is a trial"}},
		"void":                  {then: func(r *rig, sub object) { r.post(hour, "/v1/subscriptions/"+sub.ID, "pause_collection[behavior]=void") }, want: []string{"not_compared 100/0.the invoice is void"}},
		"two items": {readings: sandbox.Readings{OldestItemBills: true}, then: func(r *rig, sub object) {
			r.post(0, "/v1/subscription_items", "subscription="+sub.ID+"&price="+r.price("tokens", plain))
		}, want: []string{"equal 100/100.another line", "not_compared 0/0.another line"}},
		"threshold totals": {form: threshold, then: func(r *rig, _ object) {
			r.accept(r.claim(r.enqueue("100", hour), hour), hour)
		}, want: []string{"threshold invoice", "differs 100/200 less_at_provider -100."}},
		"threshold remainders": {readings: sandbox.Readings{ThresholdRemainders: true}, form: threshold, then: func(r *rig, _ object) {
			r.send("7", hour, day+2*hour)
		}, want: []string{"threshold invoice", "not_compared 0/0 unexplained -7?.the period has threshold invoices"}},
		"unreadable item": {then: func(r *rig, _ object) {
			r.insert("usage", fmt.Sprintf(`{"customer": %q, "feature": "unmapped", "value": "1", "timestamp": %d}`, r.customer, r.zero.Add(hour).Unix()))
		}, want: []string{"but the lane can't read it"}},
		"retention, accepted": {then: func(r *rig, _ object) {
			ok(purge.Store{DB: r.relay}.RemoveAll(r.Context(), purge.Retention{Keep: time.Second, Accepted: true}, 1000))
		}, want: []string{"not_compared 100/0.retention"}},
		"retention, confirmed": {then: func(r *rig, _ object) {
			r.sandbox.Advance(2 * hour)
			c := ok(reconcile.New(reconcile.Config{DB: r.relay, Exporter: "stripe", Records: connection.Of(r.exporter).Records}))
			_, confirmed, err := c.Review(r.Context(), reconcile.Query{MaxRequests: 10}, true)
			ok(confirmed, err)
			ok(purge.Store{DB: r.relay}.RemoveAll(r.Context(), purge.Retention{Keep: time.Second, At: time.Now().Add(hour)}, 1000))
		}, want: []string{"not_compared 100/0.retention"}},
		"retention, earlier": {then: func(r *rig, _ object) {
			r.accept(r.claim(r.enqueue("1", -2*day), -2*day), -2*day)
			if ok(purge.Store{DB: r.relay}.RemoveAll(r.Context(), purge.Retention{Keep: 4 * day, Accepted: true}, 1000)) != 1 {
				r.Error("nothing was removed")
			}
		}, want: []string{"equal 100/100."}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, tt.readings)
			if tt.meter == "" {
				tt.meter = "tokens"
			}
			sub := r.subscribe(tt.meter, plain, tt.form)
			r.send("100", hour, hour)
			if tt.then != nil {
				tt.then(r, sub)
			}
			r.wants(tt.want...)
		})
	}
}

// What can't be read is reported, and never taken for equal or different.
func TestIncomplete(t *testing.T) {
	r := newRig(t, sandbox.Readings{})
	r.subscribe("tokens", plain, "")
	r.accept(r.claim(r.enqueue("7", hour), hour), hour)
	r.reports(r.compare("rk_test_meters", feeds.Query{}))
	r.reports(r.compare("rk_test_invoices", feeds.Query{}), "not_compared 0/0.its price couldn't be read: the key needs the permission plan_read")
	r.reports(r.compare("rk_test_prices", feeds.Query{}), "the key needs the permission subscription_read")
	if got := r.compare("rk_test_meters", feeds.Query{}).Incomplete; !strings.Contains(got, "invoice_read") {
		t.Errorf("incomplete: %q", got)
	}
	for requests := 1; requests <= 5; requests++ {
		before := r.sandbox.Reads()
		report := r.compare("sk_test_weir", feeds.Query{MaxRequests: requests})
		whole := requests == 5
		if made := r.sandbox.Reads() - before; made != requests || report.Requests != made || whole != (report.Incomplete == "") || whole != (report.Count(verdict.Differs) == 1) {
			t.Errorf("with %d requests it made %d: %+v", requests, made, report)
		}
	}
}

func TestAllPagesAreRead(t *testing.T) {
	r := newRig(t, sandbox.Readings{})
	r.subscribe("tokens", plain, "")
	r.sandbox.Advance(130*day + 10*time.Minute) // the last one is a draft
	if report := r.compare("sk_test_weir", feeds.Query{}); report.Count(verdict.Equal) != 129 || report.Requests != 4 {
		t.Errorf("%d are equal, with %d requests", report.Count(verdict.Equal), report.Requests)
	}
	r.reports(r.compare("sk_test_weir", feeds.Query{Since: r.zero.Add(129 * day)}), "equal 0/0.")
	r.reports(r.compare("sk_test_weir", feeds.Query{Meter: "seats"}))
}
