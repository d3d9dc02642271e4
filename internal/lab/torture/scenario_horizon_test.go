package torture

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/machine"
)

// taken is how many items the provider takes without an answer: too few for the lane to notice an outage.
const taken = 4

// forgetful is a scene in which the provider takes items without an answer, is gone for longer than it remembers
// identifiers, and comes back: whoever sends again then bills twice.
func forgetful(ctx context.Context, w *world) error {
	lost := fault.Rule{Name: "answers are lost", Action: fault.Action{Kind: fault.Reset, When: fault.After}}
	if _, err := w.provider.AddFault(lost); err != nil {
		return err
	}
	for range taken {
		if _, err := w.enqueueOne(ctx, w.aim()); err != nil {
			return err
		}
	}
	if err := w.provider.Await(ctx, func(t sandbox.Totals) bool { return t.Billed == taken }); err != nil {
		return err
	}
	w.provider.Down(true)
	defer w.provider.Down(false)
	return wait.For(ctx, w.plan.Horizon+3*lease)
}

func shortHorizon() *Plan {
	p := plain(0, 1)
	p.Horizon = 4 * time.Second
	return p
}

// Past the horizon an item isn't sent again, and says why.
func TestScenarioHorizon(t *testing.T) {
	slow(t)
	a := open(t, Options{Program: build(t), Dir: t.TempDir()})
	enact(t, a, shortHorizon(), func(ctx context.Context, w *world) error {
		if err := forgetful(ctx, w); err != nil {
			return err
		}
		w.provider.Down(false)
		if err := poll(ctx, func() bool { return w.openItems(ctx) == 0 }); err != nil {
			return err
		}
		counts, err := w.count(ctx)
		if err != nil {
			return err
		}
		if n := counts.Get("stripe", machine.Uncertain); n != taken {
			return fmt.Errorf("%d items are uncertain, need %d", n, taken)
		}
		return nil
	})
}

var endless = mutant{name: "no horizon", edits: []edit{
	{"machine/sql/settle.sql", "d.first_attempt_at + :horizon_seconds * interval '1 second'",
		"d.first_attempt_at + :horizon_seconds * interval '1 second' AND false"},
	{"machine/sql/claim.sql", "<= clock_timestamp(), false)", "<= clock_timestamp(), false) AND false"},
	ageless,
}}

// ageless takes away the rule for old items, which would also keep an item from being sent past its horizon.
var ageless = edit{"machine/old_items.go", "return !now.Before(exposed.Add(a.Memory))", "return false"}

// TestMutantHorizon shows that a weir without a horizon is caught.
func TestMutantHorizon(t *testing.T) {
	slow(t)
	a := open(t, Options{Program: endless.build(t), Dir: t.TempDir()})
	faults, _ := perform(t, a, shortHorizon(), forgetful)
	for _, fault := range faults {
		t.Logf("caught: %v", fault)
	}
	if len(faults) == 0 {
		t.Error("nothing was noticed")
	}
}
