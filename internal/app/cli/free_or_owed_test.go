package cli

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// needs returns the problems that fail weir doctor or page.
func (d *invoicedDay) needs() (all []problem.Case) {
	d.t.Helper()
	var status struct{ Needs []problem.Case }
	d.run("status", "--json").json(&status)
	for _, p := range status.Needs {
		if p.Family() != "stopped" && p.Fails() {
			all = append(all, p)
		}
	}
	return all
}

// asksOnce checks that there is a single problem, which doesn't page and has some texts.
func (d *invoicedDay) asksOnce(texts ...string) problem.Case {
	d.t.Helper()
	needs := d.needs()
	if len(needs) != 1 || needs[0].Code != "invoice.free_or_owed" || needs[0].Pages() {
		d.t.Fatalf("want one question, got %+v", needs)
	}
	for _, text := range texts {
		if !strings.Contains(needs[0].Text, text) {
			d.t.Errorf("%q lacks %q", needs[0].Text, text)
		}
	}
	return needs[0]
}

func (d *invoicedDay) asksNothing() {
	d.t.Helper()
	if needs := d.needs(); needs != nil {
		d.t.Errorf("got %+v", needs)
	}
}

// advised returns the part of a problem's fix that a pattern's group matches.
func advised(p problem.Case, pattern string) string {
	return regexp.MustCompile(pattern).FindStringSubmatch(p.Fix)[1]
}

const advisedAnswers = "`usage.unbilled.free: (.*?)`"

func (d *invoicedDay) enqueueTokens(at time.Duration, customer string, value int) {
	d.db.Exec(d.t, `
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
		VALUES ($1, gen_random_uuid(), 'test', '1',
		        jsonb_build_object('customer', 'cus_' || $1, 'meter', 'tokens', 'value', $2::int, 'timestamp', $3::timestamptz))`,
		customer, value, d.zero.Add(at))
}

// newForgetful has a customer with the price of tokens, and one whose plan lacks it. cus_none has no subscription.
func newForgetful(t *testing.T) *invoicedDay {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.subscribe(0, "right", "flexible", "tokens")
	d.subscribe(0, "plan", "flexible", "words")
	return d
}

func TestUsageThatNoInvoiceBillsIsNamedUntilItIsAnswered(t *testing.T) {
	pgtest.Long(t)
	const readme = "meters: {tokens: {every: 30s, carry_forward: true, write_off_up_to: 50000}}, "
	outbox := (*invoicedDay).enqueueTokens
	raw := func(d *invoicedDay, at time.Duration, customer string, value int) {
		d.use(at, customer, "tokens", value)
	}
	for name, way := range map[string]struct {
		settings string
		record   func(d *invoicedDay, at time.Duration, customer string, value int)
	}{
		"outbox rows without settings":  {record: outbox},
		"outbox rows with the README's": {record: outbox, settings: readme},
		"raw usage":                     {record: raw, settings: readme},
		"raw usage that isn't sent":     {record: raw, settings: readme + "customers_from: public.accounts, "},
	} {
		t.Run(name, func(t *testing.T) {
			d := newForgetful(t)
			d.db.Exec(t, `CREATE TABLE accounts AS
				SELECT 'cus_' || n AS tenant_key, 'cus_' || n AS customer FROM unnest('{right,plan,none,next}'::text[]) n`)
			d.configure("usage: {" + way.settings + "}")
			way.record(d, 3*time.Hour, "right", 1000)
			way.record(d, 3*time.Hour, "none", 5000)
			way.record(d, 3*time.Hour, "plan", 4000)
			d.sendAt(4 * time.Hour)
			d.compareNow()
			d.has("cus_right 1000", `SELECT string_agg(customer || ' ' || (result ->> 'invoiced'), ', ')
				FROM weir.invoice_lines WHERE meter = 'tokens' AND status = 'equal' AND invoice <> ''`)

			amounts := []string{"5,000 `tokens` of `cus_none`", "4,000 `tokens` of `cus_plan`"}
			question := d.asksOnce(amounts...)
			d.run("doctor").wants(exitFindings, "cus_none", "cus_plan", "usage.unbilled.free")
			d.showsUnbilled("status", "payers.no_price cus_plan 4,000", "payers.no_subscription cus_none 5,000")

			d.configure("usage: {" + way.settings + "unbilled: {free: " + advised(question, advisedAnswers) + "}}")
			d.run("run", "--once").wants(exitOK)
			d.asksNothing()
			way.record(d, 26*time.Hour, "next", 700)
			way.record(d, 26*time.Hour, "plan", 700)
			d.sendAt(time.Since(d.zero))
			d.compareNow()
			d.asksNothing()
			d.run("invoices").wants(exitOK)
		})
	}
}

func TestOwedUsageWithoutASubscriptionEndsWithTheAdvisedCommand(t *testing.T) {
	pgtest.Long(t)
	d := newForgetful(t)
	d.enqueueTokens(3*time.Hour, "none", 5000)
	d.sendAt(4 * time.Hour)
	d.compareNow()
	question := d.asksOnce("5,000 `tokens` of `cus_none`")

	d.ask(time.Since(d.zero), http.MethodPost, "/v1/subscriptions", "customer=cus_none&items[0][price]="+d.price("tokens"))
	d.compareNow()
	d.asksOnce("5,000 `tokens` of `cus_none`")
	command := strings.Fields(advised(question, "`weir (invoices write-off .*?)`"))
	d.yes(append(command, "--reason", "invoice 17")...).wants(exitOK)
	d.compareNow()
	d.asksNothing()
	d.has("5000", `SELECT sum(written_off)::text FROM weir.settlements`)
}

func TestMisspeltAnswerIsRefused(t *testing.T) {
	d := newInvoicedDay(t, sandbox.Readings{})
	d.configure("usage: {unbilled: {free: [no_subscriptions]}}")
	if r := d.run("config", "show"); r.code == exitOK || !strings.Contains(r.stderr, "need no_subscription, no_price") {
		t.Errorf("%+v", r)
	}
}

// The sums would show a wrong id after the hour at the earliest, and the settings call its usage free.
func TestRunningRelayFindsANewWrongCustomer(t *testing.T) {
	pgtest.Long(t)
	m := newMisspelt(t, "")
	m.env = override(m.env, []string{"WEIR_RECONCILE_ENABLED=true", "WEIR_RECONCILE_GRACE=15m", "WEIR_RECONCILE_INTERVAL=200ms"})
	m.hour = time.Now()
	m.start()
	m.record("acme", "1", "cus_typo", 0)
	m.record("other", "2", "cus_other", 0)
	m.until(`SELECT string_agg(state, ' ' ORDER BY subject_ref) FROM weir.items`, "rejected accepted")
	m.run("queue").wants(exitOK, "--customer cus_typo")
}
