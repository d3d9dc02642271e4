package reconcile_test

import (
	"errors"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// A round that an outage has failed is repeated when the provider answers, long before its interval is over.
func TestFailedRoundEndsWithTheOutage(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Interval = time.Hour
	ids := r.send(usage{customer: "cus_1", meter: "tokens", value: "5"})
	c := r.reconciler()
	step := c.Steps()
	for _, down := range []bool{true, true, false} {
		r.sandbox.Down(down)
		if err := step(t.Context()); (c.Failure() != nil) != down || (err != nil) != down {
			t.Fatalf("down is %t: got %v, with the failure %v", down, err, c.Failure())
		}
	}
	r.states(machine.Confirmed, ids...)
}

// A round that was denied is repeated as soon as the key has the permission.
func TestDeniedRoundEndsWithTheGrant(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Interval = time.Hour
	ids := r.send(usage{customer: "cus_1", meter: "tokens", value: "5"})
	c := r.reconciler()
	step := c.Steps()
	rule := fault.Rule{Match: fault.Match{PathPrefix: "/v1/billing/meters"}, Action: fault.Action{Kind: fault.Status, Status: 403}}
	if _, err := r.sandbox.AddFault(rule); err != nil {
		t.Fatal(err)
	}
	if err := step(t.Context()); !errors.Is(c.Failure(), reconcile.ErrDenied) {
		t.Fatalf("without the permission: got %v, with the failure %v", err, c.Failure())
	}
	r.sandbox.ClearFaults()
	if err := step(t.Context()); err != nil || c.Failure() != nil {
		t.Fatalf("with it: got %v, with the failure %v", err, c.Failure())
	}
	r.states(machine.Confirmed, ids...)
}

// Relays take turns, so one must know since when the rounds of all have failed.
func TestFailureLastsAcrossRelays(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Interval = time.Microsecond
	r.send(usage{customer: "cus_1", meter: "tokens", value: "5"})
	failingSince := func(down bool) *time.Time {
		r.sandbox.Down(down)
		c := r.reconciler()
		_ = c.Steps()(t.Context()) // Verifying has the error
		return c.Verifying(false).Since
	}
	first, second := failingSince(true), failingSince(true)
	if first == nil || second == nil || !first.Equal(*second) {
		t.Fatalf("the rounds fail since %v, and then since %v", first, second)
	}
	failingSince(false)
	r.send(usage{customer: "cus_2", meter: "tokens", value: "5"})
	if again := failingSince(true); again == nil || !again.After(*first) {
		t.Errorf("after a round that worked, they fail since %v, and before since %v", again, first)
	}
}
