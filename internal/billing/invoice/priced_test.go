package invoice_test

import (
	"cmp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A customer owes only usage that had a price at its time.
func TestUsageBeforeItsPriceIsNotCarried(t *testing.T) {
	pgtest.Long(t)
	add := func(at time.Duration) func(*rig, object) {
		return func(r *rig, sub object) {
			r.post(at, "/v1/subscriptions/"+sub.ID, "items[0][price]="+r.price("tokens", plain))
		}
	}
	swap := func(r *rig, sub object) {
		r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	}
	for name, tt := range map[string]struct {
		readings sandbox.Readings
		then     func(*rig, object)
		want     []string // what a person has to write off
	}{
		"added in the same period":       {then: add(2 * hour)},
		"added in a later period":        {then: add(day + 3*hour)},
		"added in the current period":    {then: add(3*day + 3*hour)},
		"an item gets the meter's price": {then: swap},
		"the line shows the whole period": {
			readings: sandbox.Readings{WholePeriodLines: true}, then: add(2 * hour), want: []string{"500 less_at_provider"},
		},
	} {
		for _, mode := range []string{"classic", "flexible"} {
			t.Run(name+", "+mode, func(t *testing.T) {
				r := newRigAt(t, tt.readings, present)
				sub := r.subscribe("calls", plain, "billing_mode[type]="+mode)
				r.meter = "tokens"
				r.send("500", hour, hour)
				tt.then(r, sub)
				r.round(r.keeper("sk_test_weir", 0, "tokens"))
				for _, line := range r.unsettled(tt.want...) {
					if plan := r.planCarry(&line); !strings.Contains(plan.Refused, "had a price") {
						t.Errorf("%+v", plan.Decision)
					}
				}
				r.carried("")
			})
		}
	}
}

// The price of an earlier subscription says nothing about a later one.
func TestPriceOfAnotherSubscriptionIsNoPrice(t *testing.T) {
	r := newKept(t)
	first := r.subscribe("tokens", plain, "")
	calls := r.price("calls", plain)
	tokens := r.price("tokens", plain)
	r.request("DELETE", hour, "/v1/subscriptions/"+first.ID+"?invoice_now=true", "")
	second := r.post(2*hour, "/v1/subscriptions", "billing_mode[type]=classic&customer="+r.customer+"&items[0][price]="+calls)
	r.send("500", 3*hour, 3*hour)
	r.post(4*hour, "/v1/subscriptions/"+second.ID, "items[0][price]="+tokens)
	r.round(r.keeper("sk_test_weir", 0))
	r.unsettled()
}

// Usage that a change of price has dropped is owed, also in later periods, and if the item was replaced.
func TestDroppedUsageWithAPriceIsCarried(t *testing.T) {
	r := newKept(t)
	sub := r.subscribe("tokens", plain, "billing_mode[type]=classic")
	price := r.price("tokens", plain)
	r.send("500", day+2*hour, day+2*hour)
	r.post(day+3*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][deleted]=true&items[1][price]="+price)
	r.round(r.keeper("sk_test_weir", 0))
	if plan := r.planCarry(&r.unsettled("500 no_line")[0]); plan.Refused != "" || plan.Warning != "" || plan.Amount.String() != "500" {
		t.Errorf("%+v", plan.Decision)
	}
}

// interruption is a subscription that uses 100 tokens, loses their price, uses 200, gets the price again, and uses 7.
type interruption struct {
	form              string // of the subscription
	removal           string // further fields of the request
	sameItem          bool   // the item has another meter's price in between
	removed, restored time.Duration
}

func (i interruption) play(r *rig) {
	tokens := r.price("tokens", plain)
	seats := r.price("seats", plain)
	sub := r.subscribe("tokens", plain, "items[1][price]="+r.price("calls", plain)+"&"+i.form)
	item := "items[0][id]=" + sub.Items.Data[0].ID
	remove := item + "&items[0][deleted]=true&" + i.removal
	restore := "items[0][price]=" + tokens
	if i.sameItem {
		remove = item + "&items[0][price]=" + seats
		restore += "&" + item
	}
	r.send("100", i.removed-hour, i.removed-hour)
	r.post(i.removed, "/v1/subscriptions/"+sub.ID, remove)
	r.send("200", i.restored-hour, i.restored-hour)
	r.post(i.restored, "/v1/subscriptions/"+sub.ID, restore)
	r.send("7", i.restored+hour, i.restored+hour)
}

const classicMode = "billing_mode[type]=classic"

// both lists an interruption's usage with a price, and without one.
const both = "100 no_line, 200 no_line"

// carriesOnly checks what is advised for the unsettled lines, and what two carries of each enqueue.
func (r *rig) carriesOnly(listed, carried string) {
	r.Helper()
	advised := carried
	for _, line := range r.unsettled(strings.Split(listed, ", ")...) {
		if missed := line.Missed().String(); missed != cmp.Or(advised, "0") {
			r.Errorf("%s is advised, want %q", missed, advised)
		}
		advised = ""
		for range 2 {
			if err := r.apply(r.planCarry(&line)); err != nil {
				r.Fatal(err)
			}
		}
	}
	r.carried(carried)
}

// All usage that a removed price leaves unbilled is listed, and only what had a price is carried.
func TestRemovedAndRestoredPrice(t *testing.T) {
	pgtest.Long(t)
	early := interruption{form: classicMode, removed: 2 * hour, restored: 4 * hour}
	sameItem := early
	sameItem.sameItem = true
	for name, tt := range map[string]struct {
		story           interruption
		readings        sandbox.Readings
		listed, carried string
	}{
		"in one period": {story: early, listed: both, carried: "100"},
		"on one item":   {story: sameItem, listed: both, carried: "100"},
		"old events":    {story: early, readings: sandbox.Readings{OldEvents: true}, listed: both, carried: "100"},
		"the line shows the whole period": {
			story: sameItem, readings: sandbox.Readings{WholePeriodLines: true}, listed: "300 less_at_provider",
		},
		"in the next period": {
			story: interruption{form: classicMode, removed: 2 * hour, restored: day + 4*hour}, listed: both, carried: "100",
		},
		"in the current period": {
			story: interruption{form: classicMode, removed: 2*day + 3*hour, restored: 3*day + 4*hour}, listed: both, carried: "100",
		},
		"flexible": {story: interruption{removed: 2 * hour, restored: 4 * hour}, listed: "200 no_line"},
		"flexible, in the current period": {
			story: interruption{removed: 2*day + 3*hour, restored: 3*day + 4*hour}, listed: "200 no_line",
		},
		"flexible, without proration": {
			story: interruption{removal: "proration_behavior=none", removed: 2 * hour, restored: day + 4*hour}, listed: both,
			carried: "100",
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, tt.readings, present)
			tt.story.play(r)
			for range 2 {
				r.round(r.keeper("sk_test_weir", 0, "tokens"))
			}
			r.carriesOnly(tt.listed, tt.carried)
		})
	}
}

// The invoice of a renewal has no line for a removed price, so nothing waits for one.
func TestRestoredPriceJustAfterARenewal(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{}, day+110*time.Minute)
	interruption{form: classicMode, removed: 2 * hour, restored: day + 10*time.Minute}.play(r)
	r.round(r.keeper("sk_test_weir", 0))
	r.carriesOnly(both, "100")
}

func TestNothingIsGuessedWithoutEvents(t *testing.T) {
	pgtest.Long(t)
	for listed, readings := range map[string]sandbox.Readings{"300 no_line": {}, "300 less_at_provider": {WholePeriodLines: true}} {
		t.Run(listed, func(t *testing.T) {
			r := newRigAt(t, readings, present)
			interruption{form: classicMode, sameItem: true, removed: 2 * hour, restored: 4 * hour}.play(r)
			r.exporter = ok(stripe.New(stripe.Config{Key: "rk_test_subscriptions", URL: r.url}))
			if out, _ := r.round(r.keeper("rk_test_subscriptions", 0)); out.Problem != "" {
				t.Error(out.Problem)
			}
			r.carriesOnly(listed, "")
		})
	}
}

func TestSwapOnALineWithTheWholePeriodIsCarried(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{WholePeriodLines: true}, present)
	sub := r.subscribe("tokens", plain, classicMode)
	r.send("100", hour, hour)
	r.post(2*hour, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+r.price("tokens", plain))
	r.round(r.keeper("sk_test_weir", 0))
	r.carriesOnly("100 less_at_provider", "100")
}

// Events expire after 30 days. What a round has read by then still counts, and nothing else does.
func TestExpiredEvents(t *testing.T) {
	pgtest.Long(t)
	for name, read := range map[string]bool{"read in time": true, "never read": false} {
		t.Run(name, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{}, 32*day+6*hour)
			interruption{form: classicMode, removed: 2 * hour, restored: 4 * hour}.play(r)
			k := r.keeper("sk_test_weir", 0)
			if !read {
				r.round(k)
				r.carriesOnly("300 no_line", "")
				return
			}
			ok(k.RunIfDue(t.Context())) // the sandbox is still in its first day
			r.db.Exec(t, `
				UPDATE weir.reconcilers
				   SET invoices_progress = jsonb_set(invoices_progress, '{events,known,Start}', to_jsonb($1::timestamptz))`, r.zero)
			ok(k.RunIfDue(t.Context()))
			r.round(k)
			r.carriesOnly(both, "100")
		})
	}
}

// A listing of events that runs out of requests proves nothing until a later round has finished it.
func TestEventsAreReadOverSeveralRounds(t *testing.T) {
	r := newKept(t)
	busy := r.subscribe("calls", plain, "")
	interruption{form: classicMode, removed: 2 * hour, restored: 4 * hour}.play(r)
	for range 120 {
		r.post(6*hour, "/v1/subscriptions/"+busy.ID, "metadata[a]=b")
	}
	k := r.keeper("sk_test_weir", 60)
	out, _ := r.round(k)
	if missed := r.unsettled("300 no_line")[0].Missed(); out.Problem == "" || !missed.IsZero() {
		t.Errorf("%s is advised: %+v", missed, out)
	}
	r.round(k)
	r.carriesOnly(both, "100")
}

// Usage is no difference while its line is still to come, whatever has happened to the price before or afterwards.
func TestChangedPricesRaiseNoFalseAlarm(t *testing.T) {
	for _, mode := range []string{"classic", "flexible"} {
		t.Run(mode, func(t *testing.T) {
			r := newRigAt(t, sandbox.Readings{}, day+40*time.Minute)
			add := "items[0][price]=" + r.price("tokens", plain)
			sub := r.subscribe("calls", plain, "billing_mode[type]="+mode)
			path := "/v1/subscriptions/" + sub.ID
			r.meter = "tokens"
			for _, at := range []time.Duration{day - 10*time.Minute, day + 15*time.Minute} {
				item := r.post(at, path, add).Items.Data[1].ID
				r.send("5", at+5*time.Minute, at+5*time.Minute)
				if at < day || mode == "flexible" {
					r.post(at+20*time.Minute, path, "items[0][deleted]=true&items[0][id]="+item)
				}
			}
			r.round(r.keeper("sk_test_weir", 0))
			r.unsettled()
		})
	}
}

// If the line of a new price does bill the earlier usage, carrying that would bill it twice.
func TestLineThatBillsItsWholePeriodOwesNothing(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{WholePeriodLines: true}, present)
	sub := r.subscribe("tokens", plain, classicMode)
	r.use("100", hour)
	r.upgrade(sub, 2*hour, "")
	r.use("7", 3*hour)
	r.post(3*hour, "/v1/billing/meter_events", "event_name=tokens&payload[value]=100&payload[stripe_customer_id]="+r.customer)
	r.policyDoes(r.withPolicy(), "carried 0, off 0, policy 0, person 0")
}

// The line of an old price ends first, so rounds stop reading it first. What it has billed isn't lacking from then on.
func TestLineThatSharesItsUsageOutlastsTheOtherLine(t *testing.T) {
	r := newRigAt(t, sandbox.Readings{WholePeriodLines: true}, present)
	sub := r.subscribe("tokens", plain, "")
	r.use("100", hour)
	r.upgrade(sub, 2*hour, "")
	r.use("7", 3*hour)
	k := r.keeper("sk_test_weir", 0)
	r.round(k)
	r.unsettled()

	aged := ok(fetch.Values[int64](t.Context(), r.db.Pool(), "age the old price's line", `
		UPDATE weir.invoice_lines SET period_end = period_end - interval '80 days'
		 WHERE result ->> 'invoiced' = '100'
		RETURNING id`))
	if len(aged) != 1 {
		t.Fatalf("%d lines bill the usage at the old price", len(aged))
	}
	r.use("1", present)
	r.round(k)
	r.unsettled()
}
