package invoice_test

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/weir-relay/weir/exporter/metronome"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/frommetronome"
	"github.com/weir-relay/weir/internal/billing/fromstripe"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// A subscriber whose tenants are all free is reported only if their usage would cost money, and has for a day.
func TestSweepFindsFreeSubscribers(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	r.interval = "month"
	const includes = "billing_scheme=tiered&tiers_mode=graduated&tiers[0][unit_amount]=0" +
		"&tiers[1][up_to]=inf&tiers[1][unit_amount]=1&tiers[0][up_to]="
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('used', 'sum', 'test', '0')`)
	free := func(tenant, price, form string) object {
		sub := r.subscribe("tokens", price, form)
		r.db.Exec(t, `INSERT INTO weir.customers VALUES ($1, 'stripe', $2, false)`, tenant, r.customer)
		return sub
	}
	free("stuck", plain, "")
	free("above", includes+"99999", "")
	free("within", includes+"100000", "")
	free("gratis", "unit_amount=0", "")
	free("trial", plain, "trial_period_days=9")
	free("tried", plain, "trial_period_days=2")
	free("idle", plain, "")
	free("recent", plain, "")
	free("coupon", plain, "discounts[0][coupon]="+r.post(0, "/v1/coupons", "percent_off=100&duration=forever").ID)
	r.post(0, "/v1/subscriptions/"+free("paused", plain, "").ID, "pause_collection[behavior]=void")
	r.cancelNow(free("gone", plain, ""), 0, "")
	free("guest", plain, "")
	r.db.Exec(t, `INSERT INTO weir.customers VALUES ('host', 'stripe', $1, true)`, r.customer)
	r.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at)
		SELECT tenant_key, 'used', 100000, now() - CASE tenant_key WHEN 'recent' THEN 3 ELSE 48 END * interval '1 hour'
		  FROM weir.customers WHERE tenant_key NOT IN ('idle', 'host')`)
	k := r.keeper("sk_test_weir", 0)
	learner := periods.Learner{
		DB: r.relay, Lane: "stripe", Meters: []periods.Meter{{Name: "used", Event: "tokens"}}, Interval: hour,
		Provider: fromstripe.Of(r.exporter).Subscriptions(), Allowance: k.Reads, Logger: slog.New(slog.DiscardHandler),
	}
	reports := func(want string) {
		t.Helper()
		r.db.Exec(t, `UPDATE weir.audits SET next_at = now(), result = result::jsonb - 'listed' WHERE kind ~ '^periods'`)
		ok(learner.RunIfDue(t.Context()))
		ok(0, (&count.Counter{DB: r.relay}).Once(t.Context()))
		r.round(k)
		got := ""
		for _, u := range ok(ledger.Part{DB: r.relay, Lane: "stripe"}.Unclaimed(t.Context())) {
			got += fmt.Sprintf("%s %s;", u.Tenant, u.Amount)
		}
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	reports("stuck 100000;above 100000;")

	r.db.Exec(t, `UPDATE weir.customers SET paying = true WHERE tenant_key = 'stuck'`)
	reports("above 100000;")
	var sent string
	ok(0, r.db.Pool().QueryRow(t.Context(),
		`SELECT string_agg(tenant_key || ' ' || (payload ->> 'value'), ';') FROM weir.outbox`).Scan(&sent))
	if sent != "stuck 100000" {
		t.Errorf("the outbox has %q", sent)
	}
}

// reportsFree learns periods, counts and sweeps, and checks how much usage of a free subscriber is reported.
func (r *rig) reportsFree(learner periods.Learner, sweep func(), want string) {
	r.Helper()
	r.db.Exec(r, `INSERT INTO weir.customers VALUES ('stuck', 'stripe', $1, false)
		ON CONFLICT (tenant_key, exporter) DO UPDATE SET paying = false`, r.customer)
	learner.DB = r.relay
	learner.Lane = "stripe"
	learner.Meters = []periods.Meter{{Name: "used", Event: r.meter}}
	learner.Interval = hour
	learner.Logger = slog.New(slog.DiscardHandler)
	ok(learner.RunIfDue(r.Context()))
	for range 2 {
		ok(0, count.RepeatLevels(r.Context(), r.relay, "used"))
		ok(0, (&count.Counter{DB: r.relay}).Once(r.Context()))
	}
	sweep()
	got := ""
	for _, u := range ok(ledger.Part{DB: r.relay, Lane: "stripe"}.Unclaimed(r.Context())) {
		got += u.Amount.String()
	}
	if got != want {
		r.Errorf("got %q, want %q", got, want)
	}
}

// The tenant had its seats before it subscribed, so the period has only their repetition.
func TestSweepFindsAFreeSubscribersRepeatedLevel(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	r.interval = "month"
	r.subscribe("seats", plain, "")
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('used', 'last', 'test', '0');
		INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('stuck', 'used', 12, now() - interval '9 days')`)
	k := r.keeper(fullKey, 0)
	r.reportsFree(periods.Learner{Provider: fromstripe.Of(r.exporter).Subscriptions(), Allowance: k.Reads}, func() { r.round(k) }, "12")
}

func TestSweepFindsFreeSubscribersAtMetronome(t *testing.T) {
	r := newContracted(t, sandbox.Invoicing{}, metronome.Use{Name: "used", Aggregate: "sum", Event: "tokens"})
	r.contract(sandbox.Contract{}, nil, sandbox.Product{})
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('used', 'sum', 'test', '0');
		INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('stuck', 'used', 900, now() - interval '2 days')`)
	k := r.keeper(0)
	r.reportsFree(periods.Learner{Schedules: frommetronome.Of(r.exporter).Schedules(), Allowance: k.Reads}, func() { r.round(k) }, "900")
}

// The tenant turns free before its subscription ends. Its level was sent, so nothing is unbilled.
func TestSentLevelOfATenantThatTurnsFreeIsNoProblem(t *testing.T) {
	pgtest.Long(t)
	r := newKept(t)
	r.interval = "month"
	r.subscribe("seats", plain, "")
	r.db.Exec(t, `INSERT INTO weir.customers VALUES ('stuck', 'stripe', $1, true)`, r.customer)
	r.db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('used', 'last', 'test', '0');
		INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('stuck', 'used', 12, now() - interval '3 days')`)
	ok(0, (&count.Counter{DB: r.relay}).Once(t.Context()))
	k := r.keeper(fullKey, 0)
	r.reportsFree(periods.Learner{Provider: fromstripe.Of(r.exporter).Subscriptions(), Allowance: k.Reads}, func() {
		r.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE rows = 0`)
		ok(0, (&count.Counter{DB: r.relay}).Once(t.Context()))
		r.db.Exec(t, `UPDATE weir.windows SET first_at = first_at - interval '2 days' WHERE rows = 0`)
		r.round(k)
	}, "")
}
