package reconcile_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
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
