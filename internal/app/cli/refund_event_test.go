package cli

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// recorder records an event of tokens with an id, at a time since the day's beginning.
type recorder func(d *invoicedDay, at time.Duration, customer, id string, value int)

// rawEvent uses the customer as the source, so that two customers can have the same id.
func rawEvent(d *invoicedDay, at time.Duration, customer, id string, value int) {
	d.db.Exec(d.t, `SELECT weir.record_usage('cus_' || $1, 'tokens', $2::int, $3, $4, '{"model": "large"}', source => $1)`,
		customer, value, id, d.zero.Add(at))
}

func outboxEvent(d *invoicedDay, at time.Duration, customer, id string, value int) {
	d.db.Exec(d.t, `
		SELECT weir.enqueue('cus_' || $1, $3, 'test', payload => jsonb_build_object('customer', 'cus_' || $1, 'meter', 'tokens',
		                    'value', $2::int, 'timestamp', $4::timestamptz, 'dimensions', '{"model": "large"}'::jsonb))`,
		customer, value, id, d.zero.Add(at))
}

func inBothWays(t *testing.T, test func(d *invoicedDay, record recorder, correction string)) {
	t.Run("raw usage", func(t *testing.T) { test(newRefundDay(t), rawEvent, "/correction") })
	t.Run("outbox rows", func(t *testing.T) { test(newRefundDay(t), outboxEvent, ":correction") })
}

// newRefundDay has the subscribers a and b. Raw usage counts as recorded at the day's beginning, like the sandbox's clock.
func newRefundDay(t *testing.T) *invoicedDay {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {meters: {tokens: {dimensions: [model], carry_forward: true, write_off_up_to: 10}}}")
	d.subscribe(0, "a", "flexible", "tokens")
	d.subscribe(0, "b", "flexible", "tokens")
	d.db.Exec(t, `ALTER TABLE weir.usage ALTER inserted_at SET DEFAULT '`+d.zero.Format(time.RFC3339)+`'`)
	return d
}

// sendEarly sends in the first period's third hour. The subscriptions count as read then, or they would seem to have ended.
func (d *invoicedDay) sendEarly() {
	d.sendAt(2 * time.Hour)
	d.db.Exec(d.t, `UPDATE weir.periods SET seen_at = $1`, d.zero.Add(2*time.Hour))
}

// as returns a shell whose role has what weir migrate roles grants for a job, and no more.
func (d *invoicedDay) as(job string) *cli {
	grant := []string{"migrate", "roles"}
	for _, each := range []string{"producer", "relay", "operator", "reader", "consumer"} {
		role := d.db.Name() + "_" + each
		grant = append(grant, "--"+each, role)
		d.t.Cleanup(func() {
			d.db.Pool().Exec(context.WithoutCancel(d.t.Context()), `DROP OWNED BY `+role+`; DROP ROLE `+role) //nolint:errcheck // another call may have
		})
	}
	d.run(grant...).wants(exitOK)
	d.db.Exec(d.t, `ALTER ROLE `+d.db.Name()+"_"+job+` LOGIN PASSWORD 'secret'`)
	u, err := url.Parse(d.db.URL())
	must(err)
	u.User = url.UserPassword(d.db.Name()+"_"+job, "secret")
	return newCLI(d.t, override(slices.Clone(d.env), way(d.t, u.String()))...)
}

func refundOf(id string, more ...string) []string {
	return append([]string{"usage", "correct", "--event", id, "--reason", "a failed request"}, more...)
}

// The twins are a second event that differs only in its id, and another customer's with the same id.
func TestOperatorRefundsOneEventOnce(t *testing.T) {
	inBothWays(t, func(d *invoicedDay, record recorder, _ string) {
		record(d, 26*time.Hour, "a", "req-1", 250)
		record(d, 26*time.Hour, "a", "req-2", 250)
		record(d, 26*time.Hour, "b", "req-1", 250)
		d.workAt(27 * time.Hour)
		operator := d.as("operator")

		operator.run("explain", "req-2").wants(exitOK, "250 tokens of tenant cus_a", "model=large", "goes on the next invoice of cus_a")
		operator.run(refundOf("req-1")...).wants(exitFailed, "2 events have the id req-1", "of tenant cus_a", "of tenant cus_b")
		chosen := refundOf("req-1", "--tenant", "cus_a")
		operator.run(chosen...).wants(exitOK, "takes 250 tokens off the next invoice of cus_a", "Nothing was changed")

		var preview struct{ Token string }
		operator.run(append(chosen, "--json")...).json(&preview)
		confirmation := slices.Concat(chosen, []string{"--yes", "--token", preview.Token})
		var all sync.WaitGroup
		for range 4 {
			all.Go(func() { operator.run(confirmation...).wants(exitOK) })
		}
		all.Wait()
		operator.run(confirmation...).wants(exitOK, "refunded already")
		operator.run(chosen...).wants(exitOK, "refunded already", "A refund of 250 tokens").omits("--token")
		d.has("1", `SELECT count(*)::text FROM weir.acts WHERE action = 'usage correct' AND reason = 'a failed request'`)
		operator.run("explain", "req-2").wants(exitOK, "To refund it")

		d.workAt(28 * time.Hour)
		d.run("usage", "audit").wants(exitOK)
		d.run("explain", "cus_a", "--items", "--csv").wants(exitOK, ",req-1,tokens,model=large,-250")
		if got := d.invoicedInAll(); got["cus_a"] != 250 || got["cus_b"] != 250 {
			d.t.Errorf("want 250 tokens on each customer's invoices, got %v", got)
		}
	})
}

func TestRefundOfAFinalInvoiceIsCreditedOnTheNext(t *testing.T) {
	pgtest.Long(t)
	inBothWays(t, func(d *invoicedDay, record recorder, _ string) {
		record(d, time.Hour, "a", "req-1", 250)
		record(d, time.Hour, "a", "req-2", 700)
		d.sendEarly()
		record(d, 26*time.Hour, "a", "req-3", 1000)
		d.sendAt(27 * time.Hour)
		d.compareNow()
		var invoice string
		must(d.db.Pool().QueryRow(d.t.Context(), `SELECT invoice FROM weir.invoice_lines WHERE result ->> 'invoiced' = '950'`).Scan(&invoice))

		d.as("reader").run("explain", "req-1").wants(exitOK, "is on invoice "+invoice)
		d.run(refundOf("req-1", "--set", "usage.meters.tokens.carry_forward=false")...).wants(exitOK, "The refund waits", "carry_forward")
		d.as("operator").yes(refundOf("req-1")...).
			wants(exitOK, "Invoice "+invoice+" doesn't change", "credit the 250 tokens on the next invoice of cus_a", "is recorded")
		d.work()
		d.compareNow()
		d.work()
		d.run(refundOf("req-1")...).wants(exitOK, "refunded already")
		d.asksNothing()
		var quantities []int
		for _, in := range d.nextInvoices() {
			if in.Customer == "cus_a" && in.Reason != "subscription_create" {
				quantities = append(quantities, in.Lines.Data[0].Quantity)
			}
		}
		if !slices.Equal(quantities, []int{750, 950}) {
			d.t.Errorf("want 750 tokens on the next invoice and still 950 on the final one, got %v", quantities)
		}
	})
}

func TestRefundForACustomerWhoHasLeftIsPaidBack(t *testing.T) {
	pgtest.Long(t)
	d := newRefundDay(t)
	sub := d.subscribe(0, "c", "flexible", "tokens")
	outboxEvent(d, time.Hour, "c", "req-1", 250)
	d.sendEarly()
	d.ask(20*time.Hour, http.MethodDelete, "/v1/subscriptions/"+sub.ID+"?invoice_now=true", "")
	d.compareNow()
	d.yes(refundOf("req-1")...).wants(exitOK, "pay the 250 tokens back in Stripe")
	d.work()
	d.compareNow()
	d.run("invoices", "late").wants(exitFindings, "cus_c", "250")
}

// An event that has missed its invoice isn't said to be on it, and its refund leaves nothing to bill or to credit.
func TestRefundOfALateEventCancelsIt(t *testing.T) {
	pgtest.Long(t)
	inBothWays(t, func(d *invoicedDay, record recorder, _ string) {
		d.configure("usage: {meters: {tokens: {dimensions: [model]}}}")
		record(d, time.Hour, "a", "req-1", 700)
		d.sendEarly()
		d.compareNow()
		d.db.Exec(d.t, `ALTER TABLE weir.usage ALTER inserted_at SET DEFAULT now()`)
		record(d, time.Hour, "a", "req-2", 250)
		d.work()
		d.compareNow()
		d.run("explain", "req-2").wants(exitOK, "came after that invoice was finalized").omits("is on invoice")
		d.yes(refundOf("req-2")...).wants(exitOK, "The refund cancels the event")
		d.work()
		d.compareNow()
		d.run("invoices", "late").wants(exitOK, "None of the invoice lines")
		if got := d.invoicedInAll()["cus_a"]; got != 700 {
			d.t.Errorf("want 700 tokens on the invoices, got %d", got)
		}
	})
}

func TestRefundLeavesOutWhatTheApplicationHasCorrected(t *testing.T) {
	pgtest.Long(t)
	inBothWays(t, func(d *invoicedDay, record recorder, correction string) {
		const at = 26 * time.Hour
		for id, value := range map[string]int{"whole": 250, "whole" + correction: -250, "part": 250, "part" + correction: -50, "other": 9} {
			record(d, at, "a", id, value)
		}
		d.workAt(27 * time.Hour)
		d.run(refundOf("whole")...).wants(exitOK, "refunded already", "The application has taken back 250 tokens")
		d.run(refundOf("part"+correction)...).wants(exitFailed, "a correction itself")
		d.yes(refundOf("part")...).wants(exitOK, "The refund of 200 tokens is recorded")
		d.workAt(28 * time.Hour)
		if got := d.invoicedInAll()["cus_a"]; got != 9 {
			d.t.Errorf("want 9 tokens on the invoices, got %d", got)
		}
	})
}

func TestOnlyBilledEventsOfSumsAndCountsAreRefunded(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	stripe := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{
		{EventName: "calls"}, {EventName: "seats"}, {EventName: "users"}, {EventName: "tokens"}, {EventName: "disk"},
		{EventName: "level", Formula: "last"}, {EventName: "requests", Formula: "count"},
	}})
	configure(t, c, `usage: {meters: {calls: {aggregate: count}, seats: {aggregate: max, repeat: false}, users: {aggregate: unique},
  level: {aggregate: last, repeat: false}, disk: {aggregate: time_weighted}, tokens: {customers: table}}}`)
	db.Exec(t, `
		SELECT weir.record_usage('cus_1', split_part(id, '-', 1), 7, id, date_trunc('hour', now()) - interval '90 minutes', key => 'k')
		  FROM unnest('{calls-1,calls-2,seats,users,level,disk,tokens,tokns}'::text[]) id;
		SELECT weir.enqueue('cus_1', id, 'test', quarantine_reason => CASE WHEN id = 'held' THEN 'review' END,
		                    payload => jsonb_build_object('customer', 'cus_1', 'meter', meter, 'value', 1, 'timestamp', now()))
		  FROM (VALUES ('counted', 'requests'), ('held', 'tokens'), ('named', 'tokens'), ('cancelled', 'tokens')) v (id, meter)`)
	c.run(refundOf("named")...).wants(exitFailed, "still to be sent", "weir abandon")
	c.run("run", "--once")
	c.run("explain", "tokens").wants(exitOK, "waits for a fix or a decision")
	c.yes("usage", "write-off", "--meter", "tokens", "--reason", "a test").wants(exitOK)
	for id, why := range map[string]string{
		"seats": "the highest value", "users": "different keys", "level": "the latest value", "disk": "for as long as it holds",
		"tokns": "has no meter tokns", "tokens": "has given up 7 tokens", "counted": "doesn't add up values", "held": "Nobody has paid",
		"unknown": "finds no event unknown",
	} {
		c.run(refundOf(id)...).wants(exitFailed, why)
	}
	db.Exec(t, `
		SELECT weir.enqueue('cus_1', 'by hand', 'test', payload => payload || jsonb_build_object('value', -1, 'original', identifier))
		  FROM weir.items WHERE subject_ref = 'named';
		SELECT weir.enqueue('cus_1', 'undo', 'test', subject_kind => 'adjustment', payload => jsonb_build_object('cancel', identifier, 'meter', 'tokens'))
		  FROM weir.items WHERE subject_ref = 'cancelled'`)
	c.run(refundOf("named")...).wants(exitOK, "refunded already")
	c.run(refundOf("cancelled")...).wants(exitOK, "refunded already")
	c.run(refundOf("calls-1", "--to", "0")...).wants(exitUsage, "--to is for lowering a maximum")
	c.run(refundOf(" ")...).wants(exitUsage, "name the event")

	for _, call := range []string{`'', 'seats', 7`, `'', 'calls-2', 2`, `'', 'tokens', 8`, `'', 'tokens', -1`, `'', 'unknown', 1`} {
		if _, err := db.Pool().Exec(t.Context(), `SELECT weir.refund_event(`+call+`)`); err == nil {
			t.Errorf("weir.refund_event(%s) has recorded usage that is no refund", call)
		}
	}
	c.yes(refundOf("calls-1")...).wants(exitOK, "The refund of 1 calls is recorded")
	c.run("run", "--once")
	db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
	c.run("run", "--once")
	billed := slices.DeleteFunc(stripe.Usage(), func(u sandbox.Usage) bool { return !strings.Contains(u.Meter, "calls") })
	if len(billed) != 1 || billed[0].Value.String() != "1" {
		t.Errorf("want 1 call at Stripe, got %+v", billed)
	}
}

// One large event was billed before the meter had a limit, and the other is held by it.
func TestLargeEventIsRefundedOnlyIfItWasBilled(t *testing.T) {
	pgtest.Long(t)
	inBothWays(t, func(d *invoicedDay, record recorder, _ string) {
		record(d, 26*time.Hour, "a", "billed", 5000)
		record(d, 26*time.Hour, "a", "usual", 70)
		d.workAt(27 * time.Hour)
		d.configure("usage: {meters: {tokens: {dimensions: [model], max_value: 1000}}}")
		d.run("run", "--once")
		record(d, 26*time.Hour, "a", "held", 6000)
		d.run("run", "--once")
		d.run(refundOf("held")...).wants(exitFailed, "on no invoice yet", "Nobody has paid")
		d.yes(refundOf("billed")...).wants(exitOK, "The refund of 5,000 tokens is recorded")
		d.workAt(28 * time.Hour)
		if export := d.run("explain", "cus_a", "--items", "--csv"); strings.Contains(export.stdout, ",held,") {
			d.t.Errorf("the customer's file has the event that isn't billed:\n%s", export.stdout)
		}
		if got := d.invoicedInAll()["cus_a"]; got != 70 {
			d.t.Errorf("want 70 tokens on the invoices, got %d", got)
		}
	})
}
