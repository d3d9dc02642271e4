package cli

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	metronome "github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// withCustomers returns a set-up whose Stripe has only the customers own_id and cus_gone.
func withCustomers(t *testing.T) *metered {
	return newMetered(t, sandbox.Config{
		Meters:    []sandbox.Meter{{EventName: "tokens"}},
		Customers: []sandbox.Customer{{ID: "own_id"}, {ID: "cus_gone"}},
	}, "tokens: {}")
}

// sendsUsage records usage, and lets a relay do what is due.
func (m *metered) sendsUsage(at time.Time, tenants ...string) {
	m.db.Exec(m.t, `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT unnest($1::text[]), 'tokens', 500, $2`, tenants, at)
	m.run("run", "--once").wants(exitOK)
	m.db.Exec(m.t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL AND from_at = $1`, m.hour)
	m.run("run", "--once").wants(exitOK)
}

func TestDoctorFindsCustomersThatStripeLacks(t *testing.T) {
	for _, stream := range []bool{false, true} {
		t.Run(fmt.Sprint("stream=", stream), func(t *testing.T) {
			if stream {
				pgtest.Long(t)
			}
			t.Parallel()
			m := withCustomers(t)
			m.env = append(m.env, fmt.Sprint("WEIR_STRIPE_STREAM=", stream))
			m.sendsUsage(m.hour, "org_123", "cus_typo", "own_id")
			found := diagnose(m.cli, exitFindings)
			expect(t, found, "customers", doctor.Fail, `"cus_typo", "org_123" (2 of 3 `)
		})
	}
}

func TestDoctorFailsOnlyForUsageThatStripeDrops(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := withCustomers(t)
	m.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('org_1', 'own_id')`)
	m.sendsUsage(m.hour, "org_1", "cus_gone")
	askSandbox(t, m.stripe, http.MethodDelete, "/v1/customers/cus_gone", "")
	expect(t, diagnose(m.cli, exitOK), "customers", doctor.OK, "2 recent customers")

	m.sendsUsage(time.Now(), "org_2") // its window is open, so it can still get a customer
	expect(t, diagnose(m.cli, exitOK), "customers", doctor.Warn, `"org_2"`)
	operator := withGrantsOf(m.cli, m.db, "weir_operator")
	expect(t, diagnose(operator, exitOK), "customers", doctor.Warn, `"org_2"`)
	m.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('org_2', 'own_id')`)
	expect(t, diagnose(m.cli, exitOK), "customers", doctor.OK, "2 recent customers")

	m.sendsUsage(m.hour, "acct_3")
	expect(t, diagnose(m.cli, exitOK), "customers", doctor.Warn, `"acct_3"`)

	_, err := m.stripe.AddFault(fault.Rule{
		Match:  fault.Match{PathPrefix: "/v1/customers"},
		Action: fault.Action{Kind: fault.Status, Status: http.StatusForbidden},
	})
	must(err)
	expect(t, diagnose(m.cli, exitOK), "customers", doctor.Note, "weren't looked up")
}

func TestDoctorFindsCustomersThatMetronomeLacks(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	m := onMetronome(t, "", metronome.Summing("tokens"))
	m.env = append(m.env, "WEIR_RECONCILE_ENABLED=false", needsNoSubscription)
	m.enqueue(m.db, "a", "acme", "tokens", 1)
	m.enqueue(m.db, "b", "org_123", "tokens", 500)
	m.run("run", "--once").wants(exitOK)
	m.db.Exec(t, `
INSERT INTO weir.periods -- as after a relay has asked for its contracts, and found none
SELECT DISTINCT exporter, 'org_123', '', now(), now() + interval '1 day', 'org_123', '', '', now(), false, false, now()
  FROM weir.outbox`)
	expect(t, diagnose(m.cli, exitOK), "customers", doctor.Warn, `"org_123" (1 of 2 `)
}
