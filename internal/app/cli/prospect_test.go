package cli

import (
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// awaited returns what the customer's page says in the place of an invoice.
func (d *invoicedDay) awaited(name string) string {
	var report explain.Report
	d.run("explain", name, "--json").json(&report)
	return report.Bills[0].Awaited()
}

// inOneLine leaves one space between the output's words, so that the widths of columns don't matter.
func (r *result) inOneLine() *result {
	r.stdout = strings.Join(strings.Fields(r.stdout), " ")
	return r
}

// Whatever keeps usage off the invoices, the preview, the item and the customer's bill say the same.
func TestAllOutputsKnowWhatNoInvoiceBills(t *testing.T) {
	for name, tt := range map[string]struct {
		settings, why string
		prepare       func(d *invoicedDay)
		asks          bool
	}{
		"never subscribed": {why: "had no subscription", asks: true},
		"free":             {why: "had no subscription", settings: "usage: {unbilled: {free: [no_subscription]}}"},
		"no price": {why: "had no price for this meter", asks: true, prepare: func(d *invoicedDay) {
			d.subscribe(0, "c", "flexible", "words")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "never subscribed" {
				pgtest.Long(t)
			}
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure(tt.settings)
			if tt.prepare != nil {
				tt.prepare(d)
			}
			d.enqueueTokens(25*time.Hour, "c", 100)
			d.enqueueTokens(27*time.Hour, "c", 200)
			d.sendAt(28 * time.Hour)
			d.compareNow()
			d.run("explain", "cus_c").wants(exitOK, "weir expects no invoice", tt.why, "What to do: ", "a price for tokens")
			d.run("status", "--json").wants(exitOK).omits("payers.not_subscribed_yet") // it is free, or has its ticket
			if got := d.awaited("cus_c"); got != "weir expects none" {
				t.Errorf("on the invoice: %s", got)
			}
			shown := d.run("show", "1").wants(exitOK, "no invoice bills it", tt.why).omits("Nothing to do:")
			if strings.Contains(shown.stdout, "waits for a decision") != tt.asks {
				t.Errorf("it asks: %t, and says:\n%s", tt.asks, shown.stdout)
			}

			d.enqueueTokens(26*time.Hour, "c", 667)
			d.enqueueTokens(29*time.Hour, "c", 5)
			d.confirm("a dispute", "hold", "3", "4").wants(exitOK)
			d.run("release", "3").wants(exitOK, "No. Customer cus_c "+tt.why, "but bill nothing")
			d.run("replace", "3", "--payload", `{"value": 666}`).wants(exitOK, "but bill nothing")
			d.run("release", "4").wants(exitOK, "Probably not: customer cus_c "+tt.why)
		})
	}
}

// A sign-up may take a while, so nobody is called at first. But all outputs know of the customer from the first round on,
// and promise nothing before it.
func TestNewCustomerWithoutASubscriptionIsNamedAtOnce(t *testing.T) {
	d := newFirstDay(t, readmeMeters)
	gone := d.subscribe(0, "gone", "flexible", "tokens")
	d.ask(time.Minute, http.MethodDelete, "/v1/subscriptions/"+gone.ID, "invoice_now=true")
	d.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer, paying)
		VALUES ('payer', 'cus_payer', true), ('gone', 'cus_gone', true), ('free', 'cus_free', false)`)
	now := time.Since(d.zero)
	for _, name := range []string{"payer", "payer", "unknown", "gone", "free"} {
		d.enqueueTokens(now, name, 450)
	}
	d.confirm("a dispute", "hold", "1").wants(exitOK)
	d.run("release", "1").wants(exitOK, "Unknown: weir has seen no subscription of cus_payer yet")
	if got := d.awaited("cus_payer"); got != "not known yet" {
		t.Errorf("before the first round, on the invoice: %s", got)
	}
	d.confirm("it is settled", "release", "1").wants(exitOK)

	d.db.Exec(t, `UPDATE weir.payers SET noted_at = noted_at - interval '1 minute'`) // a round's time is a full second
	d.env = append(d.env, "WEIR_RECONCILE_INTERVAL=1h")
	d.sendAt(now)
	d.db.Exec(t, `DELETE FROM weir.invoice_lines WHERE invoice = ''`) // as if the search for gaps had yet to come round
	d.run("status").wants(exitOK, "its customer yet: some `tokens` of `cus_payer`.").omits("cus_gone", "cus_free")
	d.env = d.env[:len(d.env)-1]
	d.db.Exec(t, `UPDATE weir.audits SET next_at = now()`)

	d.compareNow()
	const named = "its customer yet: 900 `tokens` of `cus_payer`, 450 `tokens` of `cus_unknown`."
	d.run("status").wants(exitOK, named).omits("cus_gone", "cus_free")
	d.asksNothing()
	for _, name := range []string{"cus_payer", "cus_unknown"} {
		d.run("explain", name).wants(exitOK, "weir expects no invoice", "had no subscription")
	}
	d.run("show", "1").wants(exitOK, "no invoice bills it")

	d.subscribe(time.Since(d.zero), "payer", "flexible", "tokens")
	d.configure("usage: {" + readmeMeters + ", unbilled: {free: [no_subscription]}}")
	d.compareNow()
	d.run("status", "--json").wants(exitOK).omits("payers.not_subscribed_yet")
	d.asksNothing()
}

func TestCustomerWhoSubscribesAwaitsAnInvoice(t *testing.T) {
	pgtest.Long(t)
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {unbilled: {free: [no_subscription]}}")
	d.enqueueTokens(time.Hour, "c", 100)
	d.sendAt(2 * time.Hour)
	d.subscribe(4*time.Hour, "c", "flexible", "tokens")
	d.enqueueTokens(6*time.Hour, "c", 200)
	d.sendAt(7 * time.Hour)
	d.enqueueTokens(29*time.Hour, "c", 300)
	d.sendAt(29*time.Hour + time.Minute)
	d.compareNow()
	if got := d.awaited("cus_c"); got != "after the billing period has ended" {
		t.Errorf("on the invoice: %s", got)
	}
	d.run("show", "1").wants(exitOK, "had no subscription at that time")
	d.run("show", "3").wants(exitOK, "Nothing to do:")
	d.enqueueTokens(29*time.Hour, "c", 5)
	d.confirm("a dispute", "hold", "4").wants(exitOK)
	d.run("release", "4").wants(exitOK, "the first invoice closes at")
}

func TestCustomerWhoHasCancelledAwaitsNoInvoice(t *testing.T) {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("")
	sub := d.subscribe(0, "c", "flexible", "tokens")
	d.enqueueTokens(time.Hour, "c", 100)
	d.sendAt(2 * time.Hour)
	d.ask(3*time.Hour, http.MethodDelete, "/v1/subscriptions/"+sub.ID, "")
	d.compareNow()
	d.run("explain", "cus_c").wants(exitOK).omits("so far")
	if got := d.awaited("cus_c"); got == "after the billing period has ended" {
		t.Errorf("on the invoice: %s", got)
	}
	d.run("show", "1").wants(exitOK, "no invoice bills it", "waits for a decision")
}

func TestLateItemWaitsForTheDecisionAboutItsLine(t *testing.T) {
	b, enqueue := lateBilling(t)
	b.run("run", "--once").wants(exitOK)
	enqueue(7)
	b.run("run", "--once").wants(exitOK, "accepted=1")
	b.run("show", "1").wants(exitOK, "You must decide", "weir invoices late --customer cus_1").omits("Nothing to do:")
	b.yes("invoices", "write-off", "--waived", "--reason", "too little").wants(exitOK)
	b.run("show", "1").wants(exitOK, "Nothing to do:")
}

func TestPauseSaysWhenTheNextInvoiceCloses(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.run("pause", "stripe").wants(exitOK, "If billing periods are months, the next invoice closes at")
	ends := time.Now().UTC().Add(5 * time.Hour).Truncate(time.Minute)
	b.db.Exec(t, `
INSERT INTO weir.periods (exporter, subscription, item, begins, ends, customer, meter, price, added, repriced, flexible, seen_at)
SELECT 'stripe', 'sub_' || n, 'si', now() - interval '1 day', $1::timestamptz + n * interval '1 hour', 'cus_' || n, 'm', 'p', now(), false, true, now()
  FROM generate_series(0, 300) n`, ends)
	b.run("pause", "stripe").wants(exitOK, "The next invoice closes at "+ends.Add(time.Hour).Format(time.RFC3339))
}

// enqueueQuarantined enqueues tokens that wait for a person.
func (d *invoicedDay) enqueueQuarantined(at time.Duration, customer string, value int, reason string) {
	d.db.Exec(d.t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, quarantine_reason, payload)
VALUES ($1, gen_random_uuid(), 'test', $4,
        jsonb_build_object('customer', 'cus_' || $1, 'meter', 'tokens', 'value', $2::int, 'timestamp', $3::timestamptz))`,
		customer, value, d.zero.Add(at), reason)
}

// Only a price for the item's own meter promises a bill, before any invoice shows it. The invoices then agree.
func TestPreviewPromisesOnlyWhatHasAPrice(t *testing.T) {
	d := newFirstDay(t, "meters: {tokens: {}}")
	d.subscribe(0, "words", "flexible", "words")
	d.subscribe(0, "both", "flexible", "words")
	d.subscribe(0, "both", "flexible", "tokens")
	d.subscribe(2*time.Hour, "later", "flexible", "tokens")
	for i, customer := range []string{"words", "both", "later"} {
		d.enqueueQuarantined(time.Hour, customer, 10+i, "meter_unknown")
	}
	d.run("requeue", "2").wants(exitOK, "Unknown: ", "weir hasn't read the subscriptions")
	d.work()
	d.db.Exec(t, `DELETE FROM weir.invoice_lines WHERE invoice = ''`) // as if the search for gaps had yet to come round
	d.run("requeue", "1").wants(exitOK, "No. Customer cus_words had no price for this meter", "but bill nothing")
	d.run("requeue", "2").inOneLine().wants(exitOK, "Will it be billed? Yes", "The first invoice closes")
	d.run("requeue", "3").wants(exitOK, "Probably not: customer cus_later had no price for this meter")

	d.db.Exec(t, `
UPDATE weir.audits SET result = (result::jsonb || jsonb_build_object('listed', stopped, 'followed', stopped))::json
  FROM (SELECT now() - interval '3 days') relays (stopped)
 WHERE kind = 'periods/stripe'`)
	d.run("requeue", "2").wants(exitOK, "weir last read the subscriptions 3d")

	d.confirm("the meter exists", "requeue", "1", "2", "3").wants(exitOK)
	d.work()
	billed := map[string]string{}
	for _, in := range d.nextInvoices() {
		billed[in.Customer] += fmt.Sprint(in.Lines.Data)
	}
	for customer, amount := range map[string]string{"cus_words": "{10}", "cus_both": "{11}", "cus_later": "{12}"} {
		if strings.Contains(billed[customer], amount) != (customer == "cus_both") {
			t.Errorf("the invoices of %s have %s", customer, billed[customer])
		}
	}
}

// weir learns of a cancellation well before it can tell that no invoice follows.
func TestCancellationLeavesTheInvoiceInDoubt(t *testing.T) {
	d := newFirstDay(t, "meters: {tokens: {}}")
	gone := d.subscribe(0, "gone", "flexible", "tokens")
	d.subscribe(0, "stays", "flexible", "tokens")
	d.enqueueTokens(time.Hour, "gone", 100)
	d.enqueueTokens(time.Hour, "stays", 200)
	d.sendAt(2 * time.Hour)
	d.enqueueQuarantined(3*time.Hour, "gone", 5, "meter_unknown")
	d.ask(time.Since(d.zero)-2*time.Second, http.MethodDelete, "/v1/subscriptions/"+gone.ID, "")
	d.work()
	d.db.Exec(t, `DELETE FROM weir.invoice_lines WHERE invoice = ''`) // as if the search for gaps had yet to come round
	d.run("show", "1").wants(exitOK, "may get on no invoice", "weir invoices --customer cus_gone").omits("Nothing to do:")
	d.run("requeue", "3").wants(exitOK, "Unknown. The subscription of cus_gone had ended")
	d.run("show", "2").wants(exitOK, "Nothing to do:")
	d.run("explain", "cus_gone").wants(exitOK, "What to do: run weir invoices --customer cus_gone", "bill it by hand")
	d.run("explain", "cus_stays").wants(exitOK).omits("What to do")
}

// weir has read each change of the subscriptions, but no invoice and no gap yet. The invoices then agree.
func TestNoBillIsPromisedAcrossAChangeOfTheSubscription(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, "meters: {tokens: {}}")
	now := time.Since(d.zero)
	changed := now - 10*time.Minute
	tokens := "billing_mode[type]=classic&items[0][price]=" + d.price("tokens")
	words := "&items[1][price]=" + d.price("words")
	dearer := d.price("tokens")
	cases := []struct {
		customer, with, change string
		says                   string
	}{
		{customer: "usual", says: "Will it be billed? Yes"},
		{customer: "trial", with: "&trial_period_days=14", says: "unless the subscription is in a trial"},
		{customer: "tried", with: fmt.Sprint("&trial_end=", d.zero.Add(changed).Unix()), says: "Probably not: customer cus_tried was in a trial"},
		{customer: "swapped", change: "items[0][id]=ITEM&items[0][price]=" + dearer, says: "Probably not. The price of cus_swapped for tokens was replaced"},
		{customer: "removed", with: words, change: "items[0][id]=ITEM&items[0][deleted]=true", says: "Probably not. The price of cus_removed for tokens was removed"},
		{customer: "reset", change: "billing_cycle_anchor=now", says: "was reset then, the invoice is final already"},
		{customer: "voided", change: "pause_collection[behavior]=void", says: "or its collection is paused"},
	}
	var subs []stripeObject
	for i, c := range cases {
		subs = append(subs, d.ask(0, http.MethodPost, "/v1/subscriptions", tokens+"&customer=cus_"+c.customer+c.with))
		d.enqueueQuarantined(time.Hour, c.customer, 10+i, "meter_unknown")
	}
	d.enqueueQuarantined(now-time.Minute, "removed", 5, "meter_unknown") // item 8
	d.enqueueQuarantined(now-time.Minute, "swapped", 6, "meter_unknown")
	for _, customer := range []string{"swapped", "nobody", "usual", "removed"} { // from item 10 on
		d.enqueueTokens(time.Hour, customer, 100)
	}
	d.sendAt(2 * time.Hour)
	for i, c := range cases {
		if c.change != "" {
			d.ask(changed, http.MethodPost, "/v1/subscriptions/"+subs[i].ID, strings.ReplaceAll(c.change, "ITEM", subs[i].Items.Data[0].ID))
		}
	}
	d.db.Exec(t, `UPDATE weir.audits SET result = (result::jsonb || jsonb_build_object('followed', $1::timestamptz, 'listed', $1::timestamptz))::json
		WHERE kind = 'periods/stripe'`, d.zero.Add(2*time.Hour)) // as the sandbox's clock was
	d.work()
	d.db.Exec(t, `DELETE FROM weir.invoice_lines WHERE invoice = '' OR period_end < now()`) // as if the comparison had yet to come round

	for i, c := range cases {
		d.run("requeue", fmt.Sprint(i+1)).inOneLine().wants(exitOK, c.says)
	}
	d.run("requeue", "8").wants(exitOK, "No. The price for tokens had been removed").omits("had ended", "has ended")
	d.run("requeue", "9").inOneLine().wants(exitOK, "Will it be billed? Yes")
	d.run("show", "10").wants(exitOK, "may get on no invoice", "weir invoices --customer cus_swapped").omits("Nothing to do:")
	d.run("show", "11").wants(exitOK, "no subscription of cus_nobody", "subscribe cus_nobody").omits("Nothing to do:")
	d.run("show", "12").wants(exitOK, "Nothing to do:")
	d.run("explain", "cus_removed").wants(exitOK, "price had been removed", "What to do: ").omits("had ended")

	d.confirm("the meter exists", "requeue", "1", "2", "3", "4", "5", "6", "7").wants(exitOK)
	d.work()
	billed := map[string]string{}
	for _, in := range d.nextInvoices() {
		billed[in.Customer] += fmt.Sprint(in.Lines.Data)
	}
	// A trial's invoice and a void one show quantities too, so those say nothing.
	for customer, want := range map[string]string{"cus_usual": "110", "cus_swapped": "", "cus_removed": "", "cus_reset": ""} {
		if got := strings.Trim(strings.ReplaceAll(billed[customer], "{0}", ""), "[]{} "); got != want || billed[customer] == "" {
			t.Errorf("the invoices of %s have %s", customer, billed[customer])
		}
	}
}

func TestPauseTakesNoBeginningForADeadline(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, "meters: {tokens: {}}")
	began := time.Since(d.zero) - 10*time.Minute
	sub := d.subscribe(began, "new", "classic", "tokens")
	d.work()
	closes := "The next invoice closes at " + d.zero.Add(began+25*time.Hour).UTC().Format(time.RFC3339)
	d.run("pause", "stripe").wants(exitOK, closes)
	d.ask(time.Since(d.zero), http.MethodPost, "/v1/subscriptions/"+sub.ID, "items[0][id]="+sub.Items.Data[0].ID+"&items[0][price]="+d.price("tokens"))
	d.work()
	d.run("pause", "stripe").wants(exitOK, closes)
}

func TestEachProblemHasTheDeadlineOfItsOwnTenant(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	configure(t, b.cli, "usage: {meters: {tokens: {customers: table}}}")
	now := time.Now().UTC().Truncate(time.Minute)
	b.db.Exec(t, `
INSERT INTO weir.edges (tenant_key, at)
SELECT tenant, $1::timestamptz + days * interval '24 hours'
  FROM (VALUES ('a', -1), ('a', 20), ('b', -1), ('b', 2)) e (tenant, days)`, now)
	b.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, quarantine_reason, payload)
SELECT tenant, gen_random_uuid(), 'test', reason,
       jsonb_build_object('customer', 'cus_' || tenant, 'meter', 'tokens', 'value', '1', 'timestamp', now())
  FROM (VALUES ('a', 'meter_unknown'), ('a', 'meter_unknown'), ('b', 'no_account')) i (tenant, reason);
INSERT INTO weir.usage (tenant_key, meter) VALUES ('a', 'tokens'), ('b', 'tokens')`)
	b.run("run", "--once", "--flush")
	var status struct{ Needs []problem.Case }
	b.run("status", "--json").json(&status)
	got := map[string]string{}
	for _, p := range status.Needs {
		if p.By != nil {
			got[p.Code] = fmt.Sprint(p.Tenant, " in ", int(p.By.Sub(now).Hours()/24))
		}
	}
	want := map[string]string{"reason.items": "a in 20", "queue.items": "b in 2", "held.no_customer": "b in 2"}
	if !maps.Equal(got, want) {
		t.Errorf("want the deadlines, in days, %v; got %v", want, got)
	}
}

// An invoice line also lacks the usage of an item that waits, but only the item's problem has that amount.
func TestQuarantinedUsageIsCountedOnce(t *testing.T) {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.mapChat("tokens", `version: "1"`, "")
	gone := d.subscribe(0, "gone", "flexible", "tokens")
	d.subscribe(0, "c", "flexible", "tokens")
	d.enqueueTokens(time.Hour, "gone", 1000)
	d.sendAt(2 * time.Hour)
	d.enqueueQuarantined(time.Hour, "gone", 11, "meter_unknown")
	d.enqueueChat(44)
	d.confirm("a dispute", "hold", "3").wants(exitOK)
	d.enqueueQuarantined(time.Hour, "c", 500, "meter_unknown")
	d.ask(3*time.Hour, http.MethodDelete, "/v1/subscriptions/"+gone.ID, "")
	d.compareNow()
	var status struct {
		Needs []problem.Case
		Usage unbilled.Usage `json:"unbilled_usage"`
	}
	d.run("status", "--json").json(&status)
	amounts := map[string]string{}
	for _, p := range status.Needs {
		if p.Family() == "invoice" {
			amounts[p.Customer] = p.Amount
		}
	}
	if want := map[string]string{"cus_gone": "1000", "cus_c": ""}; !maps.Equal(amounts, want) {
		t.Errorf("want the amounts %v, got %v", want, amounts)
	}
	if got := status.Usage.Words(); got != "1,555 `tokens`" {
		t.Errorf("not billed: %s", got)
	}
	d.run("status").wants(exitOK, "1,000 of `tokens`", "511 `tokens`").omits("1,011", "544")
}
