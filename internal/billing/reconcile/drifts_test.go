package reconcile_test

import (
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// A difference in one bucket holds back only that one, and names the items that would explain it.
func TestDriftIsItsBuckets(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	good := r.send(usage{"cus_1", "tokens", "5", minute}, usage{"cus_2", "tokens", "5", minute}, usage{"cus_1", "tokens", "5", 61 * minute}, usage{"cus_1", "calls", "1", minute})
	kept := r.send(usage{"cus_3", "tokens", "2", minute}, usage{"cus_3", "tokens", "4", minute})
	lost := r.lose(usage{"cus_3", "tokens", "3", minute})
	r.round()
	r.states(machine.Confirmed, good...)
	r.states(machine.Accepted, append(kept, lost)...)
	d := r.drift()
	wantDrift(t, d, "weir", "9", "6")
	if len(d.Candidates) != 1 || d.Candidates[0].ID != lost || !d.Hour.Equal(r.hour) {
		t.Errorf("want item %d as the only candidate, got %+v", lost, d)
	}
	if err := testutil.GatherAndCompare(r.registry, strings.NewReader(`
# HELP weir_reconcile_drift_hours Hours of a customer's usage on a meter in which the provider's sum differs from weir's, by exporter and by the side that has more: provider, weir, or unclear.
# TYPE weir_reconcile_drift_hours gauge
weir_reconcile_drift_hours{exporter="stripe",side="provider"} 0
weir_reconcile_drift_hours{exporter="stripe",side="unclear"} 0
weir_reconcile_drift_hours{exporter="stripe",side="weir"} 1
`), "weir_reconcile_drift_hours"); err != nil {
		t.Error(err)
	}

	// The provider's report comes late. Then the rest of the bucket agrees, and the drift is resolved.
	report(r, lost)
	r.round()
	r.states(machine.Confirmed, kept...)
	r.states(machine.Rejected, lost)
	r.noDrift()
	if n := r.count(`SELECT count(*) FROM weir.drifts WHERE resolved_at IS NOT NULL AND checks = 1`); n != 1 {
		t.Errorf("want the resolved drift kept, got %d", n)
	}
}

// Equal sums prove nothing if an uncertain item may make up for a missing one.
func TestCoincidenceIsUnclear(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	ids := r.send(usage{"cus_1", "tokens", "5", minute})
	r.doubt(usage{"cus_1", "tokens", "4", minute}, false)
	r.doubt(usage{"cus_1", "tokens", "-4", minute}, false)
	r.round()
	r.states(machine.Accepted, ids...)
	if d := r.drift(); d.Side != "unclear" || len(d.Candidates) != 2 {
		t.Errorf("got %+v", d)
	}
}

// A person's decision resolves a drift, as far as Stripe's sum supports it.
func TestPeopleSettleDrifts(t *testing.T) {
	by := machine.Operator{Actor: "ada", Reason: "asked"}
	for _, meter := range []string{"tokens", "calls", "seats"} {
		t.Run("acknowledge "+meter, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			ids := r.send(usage{"cus_1", meter, "5", minute})
			r.foreign(usage{"cus_1", meter, "3", 2 * minute})
			f := r.examine(reconcile.Query{}).Comparisons[0]
			if meter == "seats" { // the foreign value is lower: weir has more
				if _, err := r.reconciler().Acknowledge(t.Context(), &f, by); err == nil {
					t.Error("acknowledged what weir has more")
				}
				return
			}
			if _, err := r.reconciler().Acknowledge(t.Context(), &f, machine.Operator{Actor: "ada"}); err == nil {
				t.Error("want a reason to be demanded")
			}
			if _, err := r.reconciler().Acknowledge(t.Context(), &f, by); err != nil {
				t.Fatal(err)
			}
			if _, err := r.reconciler().Acknowledge(t.Context(), &f, by); err == nil {
				t.Error("acknowledged twice")
			}
			r.round()
			r.states(machine.Confirmed, ids...)
			r.noDrift()
			if n := r.count(`SELECT count(*) FROM weir.drifts WHERE acknowledged_by = 'ada' AND resolved_at IS NOT NULL`); n != 1 {
				t.Errorf("%d acknowledged drifts", n)
			}
		})
	}
	t.Run("acknowledge a last value", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		ids := r.send(usage{"cus_1", "seats", "5", minute})
		r.foreign(usage{"cus_1", "seats", "9", 2 * minute})
		f := r.examine(reconcile.Query{}).Comparisons[0]
		if _, err := r.reconciler().Acknowledge(t.Context(), &f, by); err != nil {
			t.Fatal(err)
		}
		r.round()
		r.states(machine.Confirmed, ids...)
	})
	t.Run("missing, for a customer that Stripe never had, if the key can't tell", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		r.deny("/v1/customers")
		ids := r.send(usage{"nobody", "tokens", "5", minute}, usage{"nobody", "tokens", "1", minute})
		r.round()
		if d := r.drift(); d.Side != "unclear" {
			t.Fatalf("got %+v", d)
		}
		f := r.examine(reconcile.Query{}).Comparisons[0]
		if err := r.reconciler().RejectMissing(t.Context(), &f, ids[:1], by); err == nil {
			t.Error("one item of two was taken as missing")
		}
		if err := r.reconciler().RejectMissing(t.Context(), &f, ids, by); err != nil {
			t.Fatal(err)
		}
		r.states(machine.Rejected, ids...)
		r.round()
		r.noDrift()
	})
	t.Run("missing", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		ids := r.send(usage{"cus_1", "tokens", "5", minute}, usage{"cus_1", "tokens", "1", minute})
		lost := r.lose(usage{"cus_1", "tokens", "3", minute})
		f := r.examine(reconcile.Query{}).Comparisons[0]
		for _, wrong := range [][]int64{ids, {lost, ids[1]}, {lost, lost}, {lost, 4711}, nil} {
			if err := r.reconciler().RejectMissing(t.Context(), &f, wrong, by); err == nil {
				t.Errorf("%v: nothing proves that these are missing", wrong)
			}
		}
		if err := r.reconciler().RejectMissing(t.Context(), &f, []int64{lost}, by); err != nil {
			t.Fatal(err)
		}
		r.states(machine.Rejected, lost)
		r.round()
		r.states(machine.Confirmed, ids...)
		if n := r.count(`SELECT count(*) FROM weir.operations WHERE action = 'reconcile' AND item_id = $1 AND to_state = 'rejected'`, lost); n != 1 {
			t.Errorf("%d operations", n)
		}
	})
}

// An item is a candidate only if its own state could explain the difference, and Why says so if several could.
func TestCandidatesNeedMoreThanAValue(t *testing.T) {
	pgtest.Long(t)
	t.Run("sent once can't be counted twice", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		r.send(usage{"cus_1", "tokens", "5", minute}, usage{"cus_1", "tokens", "2", minute})
		r.foreign(usage{"cus_1", "tokens", "5", minute})
		r.round()
		if d := r.drift(); d.Side != "provider" || len(d.Candidates) != 0 {
			t.Errorf("nobody's item explains somebody else's usage; got %+v", d)
		}
	})
	t.Run("another hour, customer or meter", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		r.lose(usage{"cus_1", "tokens", "5", minute})
		r.send(usage{"cus_1", "tokens", "5", 61 * minute}, usage{"cus_2", "tokens", "5", minute}, usage{"cus_1", "calls", "5", minute})
		r.round()
		if d := r.drift(); len(d.Candidates) != 1 || d.Candidates[0].ID != 1 || d.Why != "" {
			t.Errorf("got %+v", d)
		}
	})
	t.Run("several of one value", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		r.send(usage{"cus_1", "tokens", "5", minute}, usage{"cus_1", "tokens", "5", 2 * minute})
		r.lose(usage{"cus_1", "tokens", "5", 3 * minute})
		r.round()
		if d := r.drift(); !strings.Contains(d.Why, "3 items could each explain") {
			t.Errorf("got %+v", d)
		}
	})
	t.Run("a count", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		r.send(usage{"cus_1", "calls", "5", minute}, usage{"cus_1", "calls", "6", minute})
		r.lose(usage{"cus_1", "calls", "7", minute})
		r.round()
		if d := r.drift(); !strings.Contains(d.Why, "can't tell which") {
			t.Errorf("got %+v", d)
		}
	})
	t.Run("the last value", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		r.send(usage{"cus_1", "seats", "5", minute})
		lost := r.lose(usage{"cus_1", "seats", "6", 2 * minute})
		r.round()
		if d := r.drift(); len(d.Candidates) != 1 || d.Candidates[0].ID != lost {
			t.Errorf("want the one that Stripe lacks, not the one that it shows; got %+v", d)
		}
	})
	t.Run("refused at its only attempt", func(t *testing.T) {
		r := newRig(t, sandbox.Config{})
		r.send(usage{"cus_1", "tokens", "5", minute})
		item := r.claim(r.enqueue(usage{"cus_1", "tokens", "3", minute}))[0]
		if _, err := r.store.Reject(t.Context(), []machine.Failure{{Ref: item.Ref(), Code: "http_400"}}); err != nil {
			t.Fatal(err)
		}
		r.foreign(usage{"cus_1", "tokens", "3", minute})
		r.round()
		if d := r.drift(); len(d.Candidates) != 0 {
			t.Errorf("got %+v", d)
		}
	})
}
