package night

import (
	"errors"
	"fmt"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/trial/localhttp"
)

const tokens = `{"meter": "tokens"}`

// enqueue adds items of the tenant t_NAME for the customer cus_NAME, with the values 1, 2, 3 and so on.
func (n *Night) enqueue(lane, name string, items int, payload string) {
	n.t.Helper()
	n.DB.Exec(n.t, `
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
SELECT $1, 't_' || split_part($2, '_', 1), $2 || '/' || i, 'test', '1',
       $4::text::jsonb || jsonb_build_object('customer', 'cus_' || $2, 'value', i, 'timestamp', $5::bigint + i)
  FROM generate_series(1, $3::int) i`, lane, name, items, payload, n.Hour.Unix())
}

func (n *Night) fail(s *sandbox.Sandbox, customer string, when fault.When) {
	n.t.Helper()
	_, err := s.AddFault(fault.Rule{Match: fault.Match{Customer: customer}, Action: fault.Action{Kind: fault.Status, When: when}})
	n.must(err)
}

// standingSQL says where the items of each tenant stand.
const standingSQL = `
SELECT concat_ws(' ', tenant_key, count(*), stands)
  FROM (SELECT tenant_key, CASE WHEN abandoned_at IS NOT NULL THEN 'abandoned'
                                WHEN state IN ('pending', 'leased') THEN 'open'
                                ELSE coalesce(quarantine_reason, state) END AS stands
          FROM weir.items) i
 GROUP BY tenant_key, stands`

// doubts lets the only attempts of two items fail: one after Stripe has counted it, and one before.
func (n *Night) doubts() {
	n.t.Helper()
	n.fail(n.Sandbox, "cus_arrived", fault.After)
	n.fail(n.Sandbox, "cus_lost", fault.Before)
	n.enqueue("stripe", "arrived", 1, tokens)
	n.enqueue("stripe", "lost", 1, tokens)
	n.attempts = 1
	n.restart()
	n.awaitRows(standingSQL, "t_arrived 1 uncertain", "t_lost 1 uncertain")
	n.Sandbox.ClearFaults()
	n.attempts = 1000
	n.restart()
}

func (n *Night) troubles() {
	n.t.Helper()
	n.fail(n.europe, "", fault.Before)
	for i := range 8 { // fewer customers would be held apart, and the lane would go on
		n.enqueue("stripe_eu", fmt.Sprint("eu_", i), 1, tokens)
	}
	n.report("cus_import", 40)
	n.enqueue("stripe", "import", 2, tokens)
	n.enqueue("stripe", "calm", 4, `{"feature": "chat"}`)
	n.enqueue("stripe", "mapped", 12, `{"feature": "search"}`)
	n.enqueue("stripe", "gone", 3, tokens)
	n.enqueue("orders", "first", 1, tokens)
	n.enqueue("orders", "new", 1, tokens)
	n.enqueue("orders", "behind", 2, tokens)
	n.DB.Exec(n.t, `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT 'cus_seats', 'seats', i, $1 FROM generate_series(1, 5) i`, n.Hour)

	n.awaitRows(standingSQL, "t_arrived 1 uncertain", "t_lost 1 uncertain", "t_eu 8 open", "t_import 2 accepted", "t_calm 4 confirmed",
		"t_mapped 12 feature_unmapped", "t_gone 3 customer_not_found", "t_first 1 confirmed", "t_new 1 customer_not_found", "t_behind 2 open")
	n.awaitRows(`SELECT concat_ws(' ', customer, expected, found) FROM weir.drifts WHERE resolved_at IS NULL AND customer <> 'cus_arrived'`, "cus_import 3 43")
	n.awaitRows(`SELECT DISTINCT meter FROM weir.strays`, "seats")
	n.await(func() error {
		paused, err := n.relay.Metric(n.t.Context(), "weir_lane_paused", `exporter="stripe_eu"`)
		if err == nil && paused == 0 {
			return errors.New("lane stripe_eu isn't paused")
		}
		return err
	})
}

// report sends usage to Stripe as somebody else than weir.
func (n *Night) report(customer string, value int) {
	n.t.Helper()
	stripe := localhttp.Stripe{Handler: n.Sandbox.Handler(), Key: key}
	if err := stripe.Report("by_hand", "tokens", customer, value, n.Hour); err != nil {
		n.t.Fatal(err)
	}
}

// EndOutage lets Stripe answer again, and waits until the lane has caught up by itself. Call it early: the lane's pause
// doubles with every probe, up to a minute.
func (n *Night) EndOutage() {
	n.t.Helper()
	n.europe.ClearFaults()
	n.awaitRows(`SELECT state FROM weir.items WHERE exporter = 'stripe_eu' AND accepted_at IS NULL`)
}

// CorrectMapping adds the missing feature to the settings, and restarts the relay.
func (n *Night) CorrectMapping() {
	n.t.Helper()
	n.features = ", search: {meter: tokens}"
	n.restart()
}

// CreateCustomer gives Stripe the customer behind whose item the line stands.
func (n *Night) CreateCustomer() {
	n.t.Helper()
	n.must(n.Sandbox.Seed(sandbox.Seed{Customers: []sandbox.Customer{{ID: "cus_new"}}}))
}

// MendMeter adds the held meter to the settings, and restarts the relay.
func (n *Night) MendMeter() {
	n.t.Helper()
	n.meters = ", seats: {grace: 1ms}"
	n.restart()
}
