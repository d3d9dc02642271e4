package invoice_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// keepsLess accepts an item of which Stripe keeps an earlier, smaller value, as after a failover that has lost commits.
func (r *rig) keepsLess(value, kept string) {
	item := r.claim(r.enqueue(value, hour), hour)
	earlier := item
	earlier.Payload = []byte(strings.Replace(string(item.Payload), `"`+value+`"`, `"`+kept+`"`, 1))
	r.deliver(earlier, hour)
	r.accept(item, hour)
}

// A line that can't be compared exactly is listed if it is wrong however it is read. It is never carried.
func TestLineThatNoReadingExplains(t *testing.T) {
	const threshold = "items[0][billing_thresholds][usage_gte]=50"
	swap := func(r *rig, sub object) { r.upgrade(sub, 2*hour, "") }
	secondItem := func(r *rig, sub object) {
		r.post(0, "/v1/subscription_items", "subscription="+sub.ID+"&price="+r.price("tokens", plain))
	}
	for name, tt := range map[string]struct {
		readings sandbox.Readings
		form     string
		kept     string // of 40, after 100 that are right
		then     func(*rig, object)
		want     []string
	}{
		"a short invoice item":   {kept: "33", then: swap, want: []string{"7 unexplained"}},
		"a high invoice item":    {kept: "45", then: swap, want: []string{"-5 unexplained"}},
		"a right invoice item":   {kept: "40", then: swap},
		"threshold remainders":   {readings: sandbox.Readings{ThresholdRemainders: true}, form: threshold, kept: "33", want: []string{"7 unexplained"}},
		"right remainders":       {readings: sandbox.Readings{ThresholdRemainders: true}, form: threshold, kept: "40"},
		"one of two items bills": {readings: sandbox.Readings{OldestItemBills: true}, kept: "33", then: secondItem, want: []string{"7 unexplained"}},
		"it bills all":           {readings: sandbox.Readings{OldestItemBills: true}, kept: "40", then: secondItem},
		"lines with the whole period": {readings: sandbox.Readings{WholePeriodLines: true}, kept: "33", then: swap,
			want: []string{"7 unexplained"}},
		"a high item with the whole period": {readings: sandbox.Readings{WholePeriodLines: true}, kept: "45", then: swap,
			want: []string{"-5 unexplained"}},
		"right lines with the whole period": {readings: sandbox.Readings{WholePeriodLines: true}, kept: "40", then: swap},
		"an item of one unit, which may be a plain amount": {kept: "40", then: func(r *rig, sub object) {
			swap(r, sub)
			r.rewrite.Store(new(oneUnitItems))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "a short invoice item" {
				pgtest.Long(t)
			}
			r := newRigAt(t, tt.readings, present)
			sub := r.subscribe("tokens", plain, tt.form)
			r.use("100", hour)
			r.keepsLess("40", tt.kept)
			if tt.then != nil {
				tt.then(r, sub)
			}
			r.cleanRound("tokens")
			for _, line := range r.unsettled(tt.want...) {
				if plan := r.planCarry(&line); plan.Refused == "" || !line.Missed().IsZero() {
					t.Errorf("it can be carried: %+v", plan)
				}
			}
			r.carried("")
		})
	}
}

// The lane that has sent a line's usage answers for it. A second lane of the account would ask for the same amount again.
func TestLineOfAnotherLaneIsNotListed(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, "")
	r.use("100", hour)
	r.keepsLess("40", "33")
	r.upgrade(sub, 2*hour, "")
	r.db.Exec(t, `INSERT INTO weir.lane_facts SELECT lane, 'test', '', 'account', 'a' FROM unnest('{stripe,second}'::text[]) lane`)
	r.cleanRound("tokens")
	r.unsettled("7 unexplained")

	second := r.keeper("sk_test_weir", 0)
	second.Lane = "second"
	second.Reads = ok(reconcile.New(reconcile.Config{DB: r.relay, Exporter: "second", Records: connection.Of(r.exporter).Records})).Lender()
	r.round(second)
	if n := ok(fetch.Value[int](t.Context(), r.relay, "count", `SELECT count(*) FROM weir.invoice_lines WHERE exporter = 'second'`)); n == 0 {
		t.Fatal("the second lane has compared nothing")
	}
	r.unsettled("7 unexplained")
}

// oneUnitItems gives each invoice item in a list of invoices the quantity 1.
func oneUnitItems(asked *http.Request, reply map[string]any) int {
	if asked.URL.Path != "/v1/invoices" {
		return 0
	}
	for _, in := range reply["data"].([]any) {
		for _, line := range in.(map[string]any)["lines"].(map[string]any)["data"].([]any) {
			if l := line.(map[string]any); l["parent"].(map[string]any)["type"] == "invoice_item_details" {
				l["quantity"] = 1
			}
		}
	}
	return 0
}
