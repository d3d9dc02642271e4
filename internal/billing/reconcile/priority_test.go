package reconcile_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

// The only request goes to the line that differs, and finds its hour.
func TestSumsLocateADifference(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	older := r.send(usage{customer: "cus_1", meter: "tokens", value: "1"})
	r.lose(usage{customer: "cus_2", meter: "tokens", value: "7"})
	r.db.Exec(t, `
		INSERT INTO weir.invoice_lines (exporter, mode, customer, invoice, part, meter, period_start, period_end, status, result, facts, lacks)
		VALUES ('stripe', 'test', 'cus_2', 'in_1', '', 'tokens', $1, now(), 'differs', '{"causes": [{"code": "less_at_provider"}]}', '{}', 7)`,
		r.hour)
	r.config.RequestsPerHour = 1
	r.round()
	wantDrift(t, r.drift(), "weir", "7", "0")
	r.states(machine.Accepted, older...)
}

// Recent usage is compared although older hours wait.
func TestSumsSampleRecentUsage(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	older := r.send(usage{customer: "cus_1", meter: "tokens", value: "1", at: -200 * time.Hour})
	r.db.Exec(t, `ALTER TABLE weir.deliveries DISABLE TRIGGER transition`)
	r.db.Exec(t, `UPDATE weir.deliveries SET accepted_at = accepted_at - interval '200 hours'`)
	r.lose(usage{customer: "cus_1", meter: "tokens", value: "7"})
	r.config.RequestsPerHour = 1
	r.round()
	wantDrift(t, r.drift(), "weir", "7", "0")
	r.states(machine.Accepted, older...)
}
