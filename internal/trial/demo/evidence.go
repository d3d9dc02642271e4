package demo

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
)

// Evidence is the result of a demo's second part: what happens to items after Stripe has accepted them.
type Evidence struct {
	Confirmed int `json:"confirmed"` // items that Stripe's sums confirm
	// Drifts are the hours in which Stripe's sum differs. One is expected: the demo reports usage without weir.
	Drifts []Drift `json:"drifts"`
	// Rejected is the state of the item that Stripe accepted and later reported as failed.
	Rejected string `json:"rejected_later"`
	// Cancelled is the state of the correction that cancelled an event.
	Cancelled string `json:"correction"`
	// Recovered is what Stripe's sum proves about the uncertain item.
	Recovered string `json:"recovered"`
}

// Drift is an hour in which Stripe's sum differs from weir's.
type Drift struct {
	Customer string `json:"customer"`
	Meter    string `json:"meter"`
	Weir     string `json:"weir"`
	Stripe   string `json:"stripe"`
}

// Err returns what the second part failed to show.
func (e *Evidence) Err() error {
	var missing []string
	for what, shown := range map[string]bool{
		"items confirmed by Stripe's sums":    e.Confirmed > 0,
		"the one hour that differs":           len(e.Drifts) == 1 && e.Drifts[0].Customer == customerDrift,
		"the item that Stripe refused later":  e.Rejected == string(machine.Rejected),
		"the cancelled event":                 e.Cancelled == string(machine.Accepted) || e.Cancelled == string(machine.Confirmed),
		"the uncertain item that has arrived": e.Recovered == "counted",
	} {
		if !shown {
			missing = append(missing, what)
		}
	}
	if missing != nil {
		return fmt.Errorf("the demo expected, but didn't find, %s: please report this with the output above",
			strings.Join(missing, ", "))
	}
	return nil
}

// The customers of the second part. The sandbox knows those whose ids begin with cus_.
const (
	customerDrift     = "cus_DemoDrift"
	customerUncertain = "cus_DemoUncertain"
	customerGone      = "gone_DemoCustomer"
)

// evidence runs the second part, after the last item is finished. It stops the relay and starts one with short
// timeouts, enqueues one item of each kind, and has weir compare them with Stripe's sums.
func (d *Demo) evidence(ctx context.Context) (*Evidence, error) {
	d.stripe.ClearFaults()
	if err := d.relay.Stop(); err != nil {
		return nil, fmt.Errorf("stop the relay: %w", err)
	}
	if err := d.start(ctx, "--set", "policy.max_attempts=1"); err != nil {
		return nil, err
	}

	d.step("corrections, late refusals, uncertain items")
	_, err := d.stripe.AddFault(fault.Rule{
		Name:   "no answer for one customer",
		Match:  fault.Match{Customer: customerUncertain},
		Action: fault.Action{Kind: fault.Reset, When: fault.After},
	})
	if err != nil {
		return nil, err
	}
	// The hour must be over, so that its sum is final.
	hour := time.Now().UTC().Truncate(time.Hour).Add(-5 * time.Hour)
	meter := d.meters[0]
	usage := func(customer, value string) outbox.Item {
		return outbox.Item{
			TenantKey: customer, SubjectRef: "demo:" + customer, Mode: "test", MappingVersion: "1",
			Payload: map[string]string{"customer": customer, "meter": meter, "value": value, "timestamp": hour.Add(10 * time.Minute).Format(time.RFC3339)},
		}
	}
	items := []outbox.Item{usage(customerDrift, "10"), usage(customerUncertain, "7"), usage(customerGone, "3"), d.cancellation()}
	if err := enqueue(ctx, d.pool, items); err != nil {
		return nil, err
	}
	if err := d.seller.Report("somebody-else-1", meter, customerDrift, 5, hour.Add(time.Minute)); err != nil {
		return nil, fmt.Errorf("report usage directly to the sandbox: %w", err)
	}
	if err := d.relay.AwaitTrue(ctx, d.pool, atRestSQL); err != nil {
		return nil, fmt.Errorf("wait for the corrections: %w", err)
	}
	if err := d.stripe.Publish(ctx); err != nil {
		return nil, fmt.Errorf("deliver Stripe's error reports: %w", err)
	}
	return d.collectEvidence(ctx, items)
}

// cancellation cancels the first record that was billed.
func (d *Demo) cancellation() outbox.Item {
	first := d.producer.items[0]
	identifier := outbox.Identifier(first)
	var payload struct{ Meter string }
	json.Unmarshal(first.Payload.(json.RawMessage), &payload) //nolint:errcheck // the relay has parsed it
	return outbox.Item{
		TenantKey: first.TenantKey, SubjectKind: "adjustment", SubjectRef: "cancel:" + identifier, Mode: "test", MappingVersion: "1",
		Payload: map[string]string{"cancel": identifier, "meter": payload.Meter},
	}
}

// collectEvidence runs the commands that a person would run, and collects their results.
func (d *Demo) collectEvidence(ctx context.Context, items []outbox.Item) (*Evidence, error) {
	d.step("weir recover --yes --token …")
	var recovered struct {
		Items []struct{ Verdict string }
		Token string
	}
	// weir trusts sums only reconcile.grace after the last item was accepted.
	err := d.relay.Await(ctx, func() (bool, error) {
		err := d.weir(ctx, &recovered, "recover")
		return len(recovered.Items) > 0 && recovered.Items[0].Verdict != "cannot_tell", err
	})
	if err != nil {
		return nil, fmt.Errorf("wait for Stripe's sum: %w", err)
	}
	// What was shown is what is done.
	var done struct{ Moved map[string]int }
	if err := d.weir(ctx, &done, "recover", "--yes", "--token", recovered.Token, "--actor", "demo", "--reason", "the demo"); err != nil {
		return nil, err
	}
	d.step("weir reconcile --apply")
	var reconciled struct {
		Lanes []struct {
			Confirmed int `json:"items_confirmed"`
			Buckets   []struct{ Customer, Meter, Status, Expected, Found string }
		}
	}
	if err := d.weir(ctx, &reconciled, "reconcile", "--apply", "--max-requests", "1000"); err != nil {
		return nil, err
	}
	e := &Evidence{Drifts: []Drift{}}
	for _, lane := range reconciled.Lanes {
		e.Confirmed += lane.Confirmed
		for _, b := range lane.Buckets {
			if b.Status == "differs" || b.Status == "unclear" {
				e.Drifts = append(e.Drifts, Drift{b.Customer, b.Meter, b.Expected, b.Found})
			}
		}
	}
	if len(recovered.Items) == 1 {
		e.Recovered = recovered.Items[0].Verdict
	}
	fates, err := d.fates(ctx)
	if err != nil {
		return nil, err
	}
	e.Rejected = string(fates[outbox.Identifier(items[2])].state)
	e.Cancelled = string(fates[outbox.Identifier(items[3])].state)
	return e, nil
}
