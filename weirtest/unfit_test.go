package weirtest_test

import (
	"net/http/httptest"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/relay"
)

// A plain INSERT leaves its payload to the relay. That quarantines a malformed one in the words with which weir.enqueue
// refuses it, and usage that is too old in the state in which the check of invoices finds it.
func TestRelayQuarantinesWhatAnInsertLetsIn(t *testing.T) {
	simulated := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	defer simulated.Close()
	server := httptest.NewServer(simulated.Handler())
	defer server.Close()
	config := stripe.Defaults()
	config.Key = "sk_test_weir"
	config.URL = server.URL
	exporter, err := stripe.New(config)
	if err != nil {
		t.Fatal(err)
	}
	db := pgtest.Migrated(t)
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 't', change::text, 'test', jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', '1', 'timestamp', now()) || change
  FROM jsonb_array_elements('[
       {"timestamp": "2026-03-01T12:00:00"}, {"timestamp": 1772366400000}, {"value": 0.30000000000000004}, {"value": "1,5"},
       {"customer": null, "custmer": "cus_1"}, {"meter": null}, {"dimensions": {"a": 1}}, {"cancel": "weir_1"}]') change`)
	db.Exec(t, `
SELECT weir.enqueue('t', 'old', 'test', payload => jsonb_build_object(
       'customer', 'cus_1', 'meter', 'tokens', 'value', '1', 'timestamp', now() - interval '36 days'))`)

	r, err := relay.New(relay.Config{Pool: relaytest.Pool(t, db), Lanes: []relay.LaneConfig{{Name: "stripe", Exporter: exporter}}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := r.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	wrong, err := fetch.Values[string](t.Context(), db.Pool(), "compare", `
SELECT concat_ws(' | ', subject_ref, state, last_error, problem)
  FROM weir.outbox
  JOIN weir.deliveries d USING (id), weir.payload_problem(subject_kind, payload) problem
 WHERE (CASE subject_ref WHEN 'old' THEN `+ledger.ExpiredSQL+` ELSE state = 'quarantined' AND last_error = problem END) IS NOT TRUE`)
	if err != nil || len(wrong) > 0 || len(simulated.Usage()) > 0 {
		t.Errorf("wrong: %q, %v; Stripe has %v", wrong, err, simulated.Usage())
	}
}
