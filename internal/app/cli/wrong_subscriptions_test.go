package cli

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const readmeMeters = "meters: {tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}}"

// sentSQL returns what Stripe has accepted for each customer.
const sentSQL = `
SELECT coalesce(string_agg(customer || ' ' || total, ', ' ORDER BY customer), '')
  FROM (SELECT payload ->> 'customer' AS customer, sum((payload ->> 'value')::int) AS total
          FROM weir.outbox JOIN weir.deliveries USING (id)
         WHERE state IN ('accepted', 'confirmed')
         GROUP BY 1) sent`

const retrySQL = `UPDATE weir.deliveries SET from_state = state, next_attempt_at = now() WHERE state = 'pending'`

// relistSQL has the next round list the subscriptions. It misses their events while the sandbox's clock is behind.
const relistSQL = `UPDATE weir.audits SET result = (result::jsonb - 'listed')::json WHERE kind = 'periods/stripe'`

func (d *invoicedDay) useTokens(at time.Duration, customer string, value int) {
	d.use(at, customer, "tokens", value)
}

var waysIn = map[string]func(d *invoicedDay, at time.Duration, customer string, value int){
	"outbox rows": (*invoicedDay).enqueueTokens,
	"raw usage":   (*invoicedDay).useTokens,
}

// newFirstDay is an invoicedDay that began 10 hours ago, so that no period has ended.
func newFirstDay(t *testing.T, usage string) *invoicedDay {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.zero = d.zero.Add(30*time.Hour - hoursBack)
	d.sandbox.SetTime(d.zero)
	d.configure("usage: {" + usage + "}")
	return d
}

// need returns the problem with a code, which must fail weir doctor and have some texts.
func (d *invoicedDay) need(code string, texts ...string) problem.Case {
	d.t.Helper()
	d.run("doctor").wants(exitFindings, texts...)
	needs := d.needs()
	for _, p := range needs {
		if p.Code == code {
			d.run("status").wants(exitOK, texts[0])
			return p
		}
	}
	d.t.Fatalf("want %s, got %+v", code, needs)
	return problem.Case{}
}

func TestDoubleSignUpIsBilledOnce(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run(name, func(t *testing.T) {
			d := newFirstDay(t, readmeMeters)
			d.subscribe(0, "other", "flexible", "tokens")
			d.subscribe(0, "twice", "flexible", "tokens")
			record(d, time.Hour, "twice", 400)
			d.work()
			second := d.subscribe(recently, "twice", "flexible", "tokens")
			record(d, recently+2*time.Minute, "twice", 600)
			record(d, recently+2*time.Minute, "other", 50)
			d.work()
			d.has("cus_other 50, cus_twice 400", sentSQL)
			p := d.need("payers.two_subscriptions", "cus_twice", "cancel the newer subscription, "+second.ID, "600 of tokens is held")
			if p.Severity != problem.Ticket {
				t.Errorf("it is no ticket: %+v", p)
			}

			d.ask(recently+5*time.Minute, http.MethodDelete, "/v1/subscriptions/"+second.ID, "")
			d.work()
			d.asksNothing()
			d.invoiced("other[{50}] twice[{1000}]")
		})
	}
}

func TestOlderOfTwoSubscriptionsEndsWithItsUsageBilled(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run(name, func(t *testing.T) {
			d := newFirstDay(t, readmeMeters)
			older := d.subscribe(0, "c", "flexible", "tokens")
			record(d, time.Hour, "c", 1000)
			d.sendAt(2 * time.Hour)
			d.subscribe(3*time.Hour, "c", "flexible", "tokens")
			record(d, 4*time.Hour, "c", 1300)
			d.db.Exec(t, relistSQL)
			d.sendAt(5 * time.Hour)
			d.need("payers.two_subscriptions", "1,300 of tokens is held", "cancel the older subscription", "weir invoices carry")

			d.ask(6*time.Hour, http.MethodDelete, "/v1/subscriptions/"+older.ID, "")
			d.db.Exec(t, relistSQL)
			d.sendAt(7 * time.Hour)
			d.compareNow()
			d.compareNow()
			d.need("invoice.uninvoiced", "cus_c")
			d.yes("invoices", "carry", "--customer", "cus_c", "--reason", "a double sign-up").wants(exitOK, "carried forward")
			d.compareNow()
			d.asksNothing()
			d.invoiced("c[{2300}]")
		})
	}
}

// The first usage is sent before a relay knows of the second subscription.
func TestRelayWithoutSettingsHoldsADoubleSignUp(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, "")
	d.env = append(d.env, "WEIR_RECONCILE_INTERVAL=1s")
	d.subscribe(0, "twice", "flexible", "tokens")
	second := d.subscribe(time.Second, "twice", "flexible", "tokens")
	d.sandbox.SetTime(time.Now())
	d.relay()
	d.enqueueTokens(time.Hour, "twice", 400)
	d.comesToSay("doctor", "400 of tokens was already sent")
	d.comesToSay("status", "Two subscriptions bill the same usage.")
	d.enqueueTokens(2*time.Hour, "twice", 600)
	d.comesToSay("doctor", "600 of tokens is held")

	d.ask(time.Since(d.zero), http.MethodDelete, "/v1/subscriptions/"+second.ID, "")
	pgtest.Eventually(t, time.Minute, func() error {
		return d.db.Pool().QueryRow(t.Context(), `SELECT WHERE (`+sentSQL+`) = 'cus_twice 1000'`).Scan()
	})
	d.invoiced("twice[{1000}]")
}

// Both drafts would take the usage that is released, although one subscription is gone.
func TestHoldOutlastsTheDraftsOfADoubleSignUp(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {" + readmeMeters + "}")
	d.zero = time.Now().Add(-24*time.Hour - 20*time.Minute)
	d.subscribe(0, "twice", "flexible", "tokens")
	second := d.subscribe(time.Second, "twice", "flexible", "tokens")
	d.enqueueTokens(23*time.Hour, "twice", 600)
	d.work()
	d.db.Exec(t, `UPDATE weir.audits SET result = jsonb_set(result::jsonb, '{overlaps,0,ends}', to_jsonb($1::timestamptz))::json
		WHERE kind = 'periods/stripe'`, d.zero.Add(24*time.Hour)) // as a round before the renewal has left it
	d.work()
	d.ask(time.Since(d.zero)-time.Minute, http.MethodDelete, "/v1/subscriptions/"+second.ID, "")
	d.work()
	d.has("", sentSQL)

	d.db.Exec(t, `UPDATE weir.audits SET result = jsonb_set(result::jsonb, '{overlaps,0,renewed}', to_jsonb(now() - interval '2 hours 1 minute'))::json
		WHERE kind = 'periods/stripe'`)
	d.work()
	d.has("cus_twice 600", sentSQL)
}

func TestOneAnswerCoversAllWhoAreMeantToPayTwice(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, readmeMeters)
	prices := []string{d.price("tokens"), d.price("tokens")}
	for _, customer := range []string{"a", "b"} {
		for _, price := range prices {
			d.ask(0, http.MethodPost, "/v1/subscriptions", "customer=cus_"+customer+"&items[0][price]="+price)
		}
		d.enqueueTokens(time.Hour, customer, 10)
	}
	d.work()
	d.has("", sentSQL)
	answer := advised(d.need("payers.two_subscriptions", "cus_a", "cus_b"), "`weir (usage settle .*?)`")
	d.yes(append(strings.Fields(answer), "--all-customers", "--reason", "a surcharge")...).wants(exitOK, "dismissed")
	d.work()
	d.asksNothing()
	d.invoiced("a[{10}] a[{10}] b[{10}] b[{10}]")
	d.run("invoices").wants(exitOK, "4 equal, 0 differ")
}

// replaceMeter deactivates the meter of tokens, and returns the id of a new one with its event name.
func (d *invoicedDay) replaceMeter(at time.Duration) string {
	d.ask(at, http.MethodPost, "/v1/billing/meters/mtr_test_tokens/deactivate", "")
	return d.ask(at, http.MethodPost, "/v1/billing/meters", "display_name=t&event_name=tokens&default_aggregation[formula]=sum").ID
}

// A running relay has listed the meters before, and would do so again only in an hour.
func TestRelayNamesAPriceOnAReplacedMeter(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, readmeMeters+", unbilled: {free: [no_subscription, no_price]}")
	d.env = append(d.env, "WEIR_RECONCILE_INTERVAL=1s", "WEIR_RECONCILE_ENABLED=false")
	d.subscribe(0, "c", "flexible", "tokens")
	d.sandbox.SetTime(d.zero.Add(recently))
	d.relay()
	d.replaceMeter(recently)
	d.sandbox.SetTime(time.Now())
	d.enqueueTokens(recently+time.Minute, "c", 1000)
	d.comesToSay("status", "cus_c has a price only on the old meter", "1000 units")
	d.need("payers.meter_replaced", "cus_c")
}

func TestAdviceAboutAReplacedMeterEndsInARightBill(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {" + readmeMeters + "}")
			sub := d.subscribe(0, "c", "flexible", "tokens")
			record(d, time.Hour, "c", 100)
			d.sendAt(2 * time.Hour)
			d.replaceMeter(3 * time.Hour)
			record(d, 4*time.Hour, "c", 1000)
			d.sendAt(5 * time.Hour)
			d.db.Exec(t, `UPDATE weir.audits SET result = (result::jsonb - 'listed')::json WHERE kind = 'periods/stripe'`)
			d.compareNow()
			d.need("invoice.meter_replaced", "cus_c", "First give the subscription a price on the new meter")
			meter := advised(d.need("payers.meter_replaced", "cus_c"), `on the meter (\w+)`)

			now := time.Since(d.zero) - 3*time.Minute
			price := d.ask(now, http.MethodPost, "/v1/prices", "currency=usd&unit_amount=1&product_data[name]=p&"+
				"recurring[interval]=day&recurring[usage_type]=metered&recurring[meter]="+meter).ID
			d.ask(now, http.MethodPost, "/v1/subscription_items", "subscription="+sub.ID+"&price="+price)
			d.compareNow()
			carry := advised(d.need("invoice.meter_replaced", "cus_c"), "`weir (invoices carry .*?)`")
			d.yes(append(strings.Fields(carry), "--reason", "a new meter")...).wants(exitOK, "carried forward")
			d.compareNow()
			d.asksNothing()
			d.invoiced("c[{100}] c[{0} {1000}]")
		})
	}
}

// No relay runs from before the period's end until after its invoice.
func TestUsageOfAnOutageOverAPeriodsEndIsCarried(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {" + readmeMeters + "}")
			d.subscribe(0, "c", "flexible", "tokens")
			record(d, time.Hour, "c", 100)
			d.sendAt(2 * time.Hour)
			record(d, 22*time.Hour, "c", 70000)
			record(d, 26*time.Hour, "c", 5)
			d.work()
			d.compareNow()
			d.asksNothing()
			d.invoiced("c[{100}] c[{70005}]")
		})
	}
}

func TestUsageWithoutASubscriptionIsNoInvoiceLine(t *testing.T) {
	pgtest.Long(t)
	d := newForgetful(t)
	d.enqueueTokens(3*time.Hour, "none", 5000)
	d.sendAt(4 * time.Hour)
	d.compareNow()
	d.asksOnce("cus_none")
	if out := d.run("status").stdout; strings.Contains(out, "invoice line") {
		t.Error(out)
	}
}

// No relay claims a held item again until its hold ends, and then nobody has to.
func TestHeldItemsWaitUntilOneSubscriptionIsLeft(t *testing.T) {
	d := newFirstDay(t, readmeMeters)
	d.subscribe(0, "other", "flexible", "tokens")
	d.subscribe(0, "twice", "flexible", "tokens")
	second := d.subscribe(time.Second, "twice", "flexible", "tokens")
	d.enqueueTokens(time.Hour, "twice", 600)
	d.enqueueTokens(2*time.Hour, "twice", 5)
	d.enqueueTokens(2*time.Hour, "other", 50)
	d.work()
	const heldSQL = `SELECT string_agg(id || ' ' || lease_token, ', ' ORDER BY id) FROM weir.deliveries d WHERE ` + onpurpose.DoubledSQL
	var held string
	if err := d.db.Pool().QueryRow(t.Context(), heldSQL).Scan(&held); err != nil {
		t.Fatal(err)
	}
	d.run("show", "1").wants(exitOK, "more than one subscription or price would bill it")
	d.work()
	d.has(held, heldSQL) // each claim raises the token

	d.retry("2")
	d.work()
	d.has("2", `SELECT count(*)::text FROM weir.deliveries d WHERE `+onpurpose.DoubledSQL)
	d.has("cus_other 50", sentSQL)

	d.ask(recently, http.MethodDelete, "/v1/subscriptions/"+second.ID, "")
	d.work()
	d.invoiced("other[{50}] twice[{605}]")
}
