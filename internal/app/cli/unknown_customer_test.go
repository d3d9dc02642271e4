package cli

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// newMisspelt returns a relay whose Stripe has two customers, and drops the events of all others. Nobody has a
// subscription, and the settings say that this is meant.
func newMisspelt(t *testing.T, meters string) *metered {
	t.Parallel()
	m := newMetered(t, sandbox.Config{
		Meters: []sandbox.Meter{
			{EventName: "tokens"}, {EventName: "seats"}, {EventName: "disk", Formula: sandbox.FormulaLast},
		},
		Customers: []sandbox.Customer{{ID: "cus_right"}, {ID: "cus_other"}},
	}, meters)
	m.env = append(m.env, "WEIR_USAGE_UNBILLED_FREE=no_subscription")
	return m
}

// record enqueues 100 tokens, some hours before m.hour.
func (m *metered) record(tenant, ref, customer string, hours int) {
	m.t.Helper()
	m.db.Exec(m.t, `SELECT weir.enqueue($1, $2, 'test', '1', jsonb_build_object(
		'meter', 'tokens', 'customer', $3::text, 'value', 100, 'timestamp', $4::bigint))`,
		tenant, ref, customer, m.hour.Add(-time.Duration(hours)*time.Hour).Unix())
}

// advisedReplacement returns the arguments of the only weir replace that weir queue prints.
func (m *metered) advisedReplacement() []string {
	m.t.Helper()
	queue := m.run("queue").wants(exitOK, "no such customer").stdout
	if strings.Count(queue, "  weir replace ") != 1 {
		m.t.Fatalf("want one command, got %s", queue)
	}
	_, line, _ := strings.Cut(queue, "  weir replace ")
	flags, rest, _ := strings.Cut(line, "'")
	payload, _, _ := strings.Cut(rest, "'")
	return append(strings.Fields("replace "+flags), payload)
}

const deliveredSQL = `
SELECT string_agg(concat_ws(' ', customer, meter, sum), ', ' ORDER BY customer, meter)
  FROM (SELECT payload ->> 'customer' AS customer, payload ->> 'meter' AS meter, sum((payload ->> 'value')::int)
          FROM weir.items WHERE state IN ('accepted', 'confirmed') GROUP BY 1, 2) sent`

func TestOnePreviewSendsTheItemsOfAnUnknownCustomer(t *testing.T) {
	pgtest.Long(t)
	m := newMisspelt(t, "")
	for hour := range 48 {
		m.record("acme", fmt.Sprint("job-", hour), "cus_typo", 48-hour)
		m.record("other", fmt.Sprint("job-", hour), "cus_other", 48-hour)
		if hour%24 == 0 {
			m.run("run", "--once").wants(exitOK)
		}
	}
	m.run("run", "--once").wants(exitOK)
	m.record("acme", "job-100", "cus_right", 0) // the application is corrected
	m.run("run", "--once").wants(exitOK)
	m.run("reconcile", "--apply").wants(exitFindings, "weir queue")
	m.run("queue").wants(exitOK, "48 items", "--customer cus_typo")

	replace := m.advisedReplacement()
	m.run(replace...).wants(exitFindings, "none of the items can be replaced")
	m.run("replace", "--reason-code", "meter_event_customer_not_found").wants(exitFindings, "no customer cus_typo")
	last := len(replace) - 1
	replace[last] = strings.Replace(replace[last], "…", "cus_right", 1)
	m.yes(append(replace, "--reason", "a typing error")...).wants(exitOK, "replaced 48 items")
	m.run("run", "--once").wants(exitOK)
	m.run("reconcile", "--apply").wants(exitOK)
	m.until(deliveredSQL, "cus_other tokens 4800, cus_right tokens 4900")
	m.run("queue").wants(exitOK, "No item needs you")
	diagnose(m.cli, exitOK)
}

func TestUsageOfAnUnknownCustomerThatWasRecordedAgainIsNotBilledTwice(t *testing.T) {
	pgtest.Long(t)
	m := newMisspelt(t, "")
	for i, ref := range []string{"a-1", "a-2", "a-3", "a-4"} {
		m.record("acme", ref, "cus_typo", 10-i)
	}
	m.run("run", "--once").wants(exitOK)
	m.run("reconcile", "--apply").wants(exitFindings)
	risky := func(want int) {
		t.Helper()
		var preview struct {
			Risky int `json:"may_bill_twice"`
		}
		m.run("replace", "--state", "rejected", "--payload", `{"customer": "cus_right"}`, "--json").json(&preview)
		if preview.Risky != want {
			t.Errorf("%d items may be billed twice, want %d", preview.Risky, want)
		}
	}
	m.record("acme", "a-10", "cus_right", 0)
	risky(0)
	m.record("acme", "a-1-again", "cus_right", 0)
	risky(1)
	m.record("cus_right", "same-time", "cus_right", 9)
	risky(2)
	m.record("acme", "backdated", "cus_right", 7)
	risky(3)

	// The key may have been of another account when the items were rejected.
	must(m.stripe.Seed(sandbox.Seed{Customers: []sandbox.Customer{{ID: "cus_typo"}}}))
	risky(4)

	m.db.Exec(t, `SELECT weir.enqueue('acme', 'undo', 'test', '1', jsonb_build_object('meter', 'tokens', 'cancel', identifier),
		subject_kind => 'adjustment') FROM weir.items WHERE subject_ref = 'a-2'`)
	m.run("replace", "--state", "rejected", "--payload", `{"customer": "cus_right"}`).
		wants(exitFindings, "cancels this usage", "Would replace 3 items")
}

func TestWindowsOfAnUnknownCustomerGoToTheTenantsNewOne(t *testing.T) {
	pgtest.Long(t)
	m := newMisspelt(t, "tokens: {}, seats: {aggregate: max, repeat: false}, disk: {aggregate: last, repeat: false}")
	use := func(at time.Duration, value int) {
		m.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at)
			SELECT 'acme', unnest('{tokens,seats,disk}'::text[]), $1, $2`, value, m.hour.Add(at))
		m.run("run", "--once").wants(exitOK)
		m.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
		m.run("run", "--once").wants(exitOK)
	}
	m.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('acme', 'cus_typo');
		INSERT INTO weir.edges (tenant_key, at) VALUES ('acme', date_trunc('day', now()) - interval '2 days')`)
	use(0, 5)
	use(time.Hour, 5)
	m.run("reconcile", "--apply").wants(exitFindings)
	m.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_right'`)
	use(2*time.Hour, 7)
	m.yes(append(m.advisedReplacement(), "--reason", "a typing error")...).wants(exitOK, "replaced 5 items")
	use(time.Minute, 1) // late usage of a replaced window
	m.until(deliveredSQL+` WHERE meter <> 'disk'`, "cus_right seats 7, cus_right tokens 18")
	m.run("reconcile", "--apply").wants(exitOK)
	m.run("queue").wants(exitOK, "No item needs you")
	m.run("usage", "audit").wants(exitOK)
}
