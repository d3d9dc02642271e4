package reconcile_test

import (
	"slices"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// The rounding of doubles is no drift, hides no loss, and proves no item that is smaller.
func TestSumsOfDoubles(t *testing.T) {
	r := newRig(t, sandbox.Config{Behaviour: sandbox.Behaviour{FloatSums: true}})
	of := func(customer, value string) usage { return usage{customer: customer, meter: "tokens", value: value} }
	ids := r.send(append(slices.Repeat([]usage{of("cus_1", "0.15")}, 60), of("cus_2", "1000000.5"))...)
	tiny := r.lose(of("cus_2", "0.000000000001"))
	r.round()
	r.noDrift()
	r.states(machine.Confirmed, ids...)
	r.states(machine.Accepted, tiny)
	if n := r.count(`SELECT count(*) FROM weir.awaiting`); n != 0 {
		t.Errorf("%d hours would be compared again", n)
	}
	r.doubt(of("cus_1", "0.15"), true)
	if d := r.examine(reconcile.Query{Uncertain: true}).Comparisons[0].Doubts[0]; d.Verdict != reconcile.Counted {
		t.Errorf("%+v", d)
	}
	r.lose(of("cus_2", "0.000001"))
	if f := r.examine(reconcile.Query{Customer: "cus_2"}).Comparisons[0]; f.Status != reconcile.Differs {
		t.Errorf("%+v", f)
	}
}

// An hour that was confirmed still agrees when a late item joins it, and still shows a loss.
func TestLateItemAfterRounding(t *testing.T) {
	for name, tt := range map[string]struct {
		floats  bool
		earlier []string
	}{
		"items that were left to the invoice": {
			earlier: []string{"9000.5", "-4000", "0.000000000005", "0.000000000005", "0.000000000006"}},
		"a correction of nearly all": {floats: true, earlier: []string{"2415.00000480339", "-2415"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{Behaviour: sandbox.Behaviour{FloatSums: tt.floats}})
			of := func(value string) usage { return usage{customer: "cus_1", meter: "tokens", value: value} }
			for _, value := range tt.earlier {
				r.send(of(value))
			}
			r.round()
			r.noDrift()

			late := r.send(of("7"))
			r.round()
			r.noDrift()
			r.states(machine.Confirmed, late...)

			lost := r.lose(of("0.000001"))
			r.round()
			if drifts := r.drifts(); len(drifts) != 1 {
				t.Errorf("the loss makes the drifts %+v", drifts)
			}
			r.states(machine.Accepted, lost)
		})
	}
}
