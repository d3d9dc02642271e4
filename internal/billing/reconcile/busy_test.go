package reconcile_test

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

// A request covers fewer hours than it could, if their items wouldn't fit into memory.
func TestRequestEndsAfterManyItems(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	var early, late []int64
	for range 3 {
		early = append(early, r.send(usage{"cus_1", "tokens", "1", 0})...)
		late = append(late, r.send(usage{"cus_1", "tokens", "1", 60 * minute})...)
	}
	r.config.MaxItems = 1
	c := r.reconciler()
	r.roundWith(c)
	r.states(machine.Confirmed, early...)
	r.states(machine.Accepted, late...)
	r.roundWith(c)
	r.states(machine.Confirmed, late...)
	r.noDrift()
}
