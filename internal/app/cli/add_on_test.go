package cli

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// holdOverRenewal gives a customer a second price on the last evening of its period. Its usage since then is held
// beyond the invoice. It returns the new item.
func (d *invoicedDay) holdOverRenewal(record func(*invoicedDay, time.Duration, string, int), priceForm string) stripeObject {
	d.configure("usage: {" + readmeMeters + "}")
	sub := d.subscribe(0, "c", "flexible", "tokens")
	record(d, time.Hour, "c", 1000)
	d.sendAt(2 * time.Hour)
	item := d.ask(21*time.Hour, http.MethodPost, "/v1/subscription_items", "subscription="+sub.ID+"&price="+d.price("tokens"))
	if priceForm != "" {
		price := d.ask(21*time.Hour, http.MethodPost, "/v1/prices", priceForm)
		d.ask(26*time.Hour, http.MethodPost, "/v1/subscription_items/"+item.ID, "price="+price.ID)
	}
	record(d, 22*time.Hour, "c", 30000)
	d.db.Exec(d.t, relistSQL)
	d.work()
	d.compareNow()
	d.has("cus_c 1000", sentSQL)
	return item
}

func (d *invoicedDay) sayBothAreMeant() {
	answer := advised(d.need("payers.two_subscriptions", "30,000 of tokens is held back"), "`weir (usage settle .*?)`")
	d.yes(append(strings.Fields(answer), "--reason", "an add-on")...).wants(exitOK, "dismissed")
}

// release lets relays send what they no longer hold, and settle it.
func (d *invoicedDay) release() {
	d.work()
	d.compareNow()
	d.compareNow()
}

func TestSecondPriceIsAnsweredAfterARenewal(t *testing.T) {
	pgtest.Long(t)
	for name, record := range waysIn {
		t.Run("an add-on with "+name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.holdOverRenewal(record, "")
			d.sayBothAreMeant()
			d.release()
			d.asksNothing()
			d.invoiced("c[{1000} {0}] c[{30000} {30000}]")
		})
	}
	t.Run("a slip", func(t *testing.T) {
		d := newInvoicedDay(t, sandbox.Readings{})
		item := d.holdOverRenewal((*invoicedDay).enqueueTokens, "")
		d.ask(time.Since(d.zero)-time.Minute, http.MethodDelete, "/v1/subscription_items/"+item.ID+"?proration_behavior=none", "")
		d.release()
		d.asksNothing()
		d.invoiced("c[{1000} {0}] c[{30000}]")
	})
	t.Run("the add-on has become dearer", func(t *testing.T) {
		d := newInvoicedDay(t, sandbox.Readings{})
		d.holdOverRenewal((*invoicedDay).enqueueTokens, tokenPrice+"&unit_amount=2")
		d.sayBothAreMeant()
		d.release()
		d.has("0", `SELECT sum(written_off)::text FROM weir.invoice_lines`)
		d.run("invoices", "late").wants(exitFindings, "30000", "relays never write it off")
	})
}

// 40 tokens are sent in the first minutes of a second price, before a relay knows of it. 30,000 more are held.
func TestFirstMinutesOfASecondPriceWaitForTheAnswer(t *testing.T) {
	pgtest.Long(t)
	for name, meant := range map[string]bool{"an add-on": true, "a slip": false} {
		t.Run(name, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {" + readmeMeters + "}")
			sub := d.subscribe(0, "c", "flexible", "tokens")
			d.enqueueTokens(21*time.Hour+2*time.Minute, "c", 40)
			d.sendAt(21 * time.Hour)
			item := d.ask(21*time.Hour, http.MethodPost, "/v1/subscription_items", "subscription="+sub.ID+"&price="+d.price("tokens"))
			d.enqueueTokens(22*time.Hour, "c", 30000)
			d.db.Exec(t, relistSQL)
			d.work()
			d.compareNow()
			if asked := d.problemsOf("invoice.billed_twice"); asked != nil {
				t.Errorf("before the answer: %+v", asked)
			}
			if meant {
				d.sayBothAreMeant()
				d.release()
				d.asksNothing()
				d.invoiced("c[{40} {40}] c[{30000} {30000}]")
				return
			}
			d.ask(time.Since(d.zero)-time.Minute, http.MethodDelete, "/v1/subscription_items/"+item.ID+"?proration_behavior=none", "")
			d.release()
			if asked := d.problemsOf("invoice.billed_twice"); len(asked) != 1 || asked[0].Amount != "40" {
				t.Errorf("want a refund of 40, got %+v", asked)
			}
			d.invoiced("c[{40} {40}] c[{30000}]")
		})
	}
	t.Run("the invoice comes before the question", func(t *testing.T) {
		const renewal = 28*time.Hour + 50*time.Minute
		d := newInvoicedDay(t, sandbox.Readings{})
		d.configure("usage: {" + readmeMeters + "}")
		sub := d.subscribe(renewal-24*time.Hour, "c", "flexible", "tokens")
		d.enqueueTokens(renewal-90*time.Second, "c", 40)
		d.sendAt(renewal - 3*time.Minute)
		d.ask(renewal-3*time.Minute, http.MethodPost, "/v1/subscription_items", "subscription="+sub.ID+"&price="+d.price("tokens"))
		lastSearch := func(at time.Time) {
			d.db.Exec(t, `UPDATE weir.audits SET result = (result::jsonb || jsonb_build_object('searched', $1::timestamptz))::json
			               WHERE kind = 'periods/stripe'`, at)
		}
		wantRefunds := func(when string, want int) {
			if asked := d.problemsOf("invoice.billed_twice"); len(asked) != want {
				t.Errorf("%s: want %d refunds, got %+v", when, want, asked)
			}
		}
		d.sandbox.SetTime(time.Now())
		d.run("invoices").wants(exitFindings, "billed by a line")
		wantRefunds("if a search since the renewal has found no second price", 1)
		lastSearch(d.zero.Add(renewal))
		wantRefunds("before the question", 0)

		d.enqueueTokens(renewal+time.Minute, "c", 30000)
		d.db.Exec(t, relistSQL)
		d.work()
		d.db.Exec(t, `UPDATE weir.invoice_lines SET policy_until = NULL`) // as until the next round of invoices
		wantRefunds("before the answer", 0)
		d.sayBothAreMeant()
		d.run("invoices").wants(exitOK)
		wantRefunds("after the answer", 0)
		d.release()
		d.asksNothing()
		d.invoiced("c[{40} {40}] c[{30000} {30000}]")
	})
}

const tokenPrice = "currency=usd&product_data[name]=p&recurring[interval]=day&recurring[usage_type]=metered&" +
	"recurring[meter]=mtr_test_tokens"

func TestOnlyASubscriptionThatCollectsHoldsUsage(t *testing.T) {
	pgtest.Long(t)
	d := newFirstDay(t, readmeMeters)
	post := func(at time.Duration, path, form string) stripeObject { return d.ask(at, http.MethodPost, path, form) }
	d.sandbox.SetTime(d.zero.Add(-24 * 24 * time.Hour))
	fee := post(-24*24*time.Hour, "/v1/prices", "currency=usd&unit_amount=500&product_data[name]=p&recurring[interval]=day")
	old := map[string]stripeObject{}
	for customer, age := range []time.Duration{24 * 24 * time.Hour, 2 * 24 * time.Hour} {
		name := []string{"unpaid", "overdue"}[customer]
		old[name] = post(-age, "/v1/subscriptions", "customer=cus_"+name+"&items[0][price]="+d.price("tokens")+"&items[1][price]="+fee.ID)
		post(-age, "/v1/subscriptions/"+old[name].ID, "default_payment_method=pm_card_chargeCustomerFail")
	}
	post(0, "/v1/subscriptions", "customer=cus_free&items[0][price]="+post(0, "/v1/prices", tokenPrice+"&unit_amount=0").ID)
	for name, form := range map[string]string{"voided": "pause_collection[behavior]=void", "ending": "cancel_at_period_end=true"} {
		old[name] = d.subscribe(0, name, "flexible", "tokens")
		post(0, "/v1/subscriptions/"+old[name].ID, form)
	}
	for _, name := range []string{"unpaid", "overdue", "free", "voided", "ending"} {
		d.subscribe(2*time.Hour, name, "flexible", "tokens")
		d.enqueueTokens(3*time.Hour, name, 730)
	}
	d.work()
	d.has("cus_free 730, cus_unpaid 730, cus_voided 730", sentSQL)
	d.need("payers.two_subscriptions", "cus_overdue", "cancel the subscription that is unpaid, "+old["overdue"].ID)

	d.ask(time.Since(d.zero)-time.Minute, http.MethodDelete, "/v1/subscriptions/"+old["overdue"].ID, "")
	d.release()
	d.asksNothing()
	d.has("cus_free 730, cus_overdue 730, cus_unpaid 730, cus_voided 730", sentSQL)
	d.run("doctor").wants(exitOK, "cancel the unpaid subscription, "+old["unpaid"].ID, old["ending"].ID+", is about to end")
}

// The customer has left, so no line can take the 700 of its last evening. They are well within write_off_up_to.
func TestHeldWindowIsNotWrittenOff(t *testing.T) {
	pgtest.Long(t)
	const name = `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_team', 'cus_c')`
	for story, held := range map[string]bool{"its tenant had no customer": true, "it came late": false} {
		t.Run(story, func(t *testing.T) {
			d := newInvoicedDay(t, sandbox.Readings{})
			d.configure("usage: {meters: {tokens: {customers: table, carry_forward: true, write_off_up_to: 50000}}}")
			sub := d.subscribe(0, "c", "flexible", "tokens")
			d.enqueueTokens(time.Hour, "c", 1000)
			d.sendAt(2 * time.Hour)
			d.ask(22*time.Hour, http.MethodDelete, "/v1/subscriptions/"+sub.ID+"?invoice_now=true", "")
			d.useTokens(21*time.Hour, "team", 700)
			if held {
				d.work()
				d.has("no_customer", `SELECT held FROM weir.windows`)
			}
			d.db.Exec(t, name)
			d.release()
			if held {
				d.run("invoices", "late").wants(exitFindings, "700", "relays never write it off")
			} else {
				d.asksNothing()
			}
			d.invoiced("c[{1000}]")
		})
	}
}
