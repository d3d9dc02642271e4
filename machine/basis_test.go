package machine

import "testing"

// A person's own words are no evidence, whatever they are. Only for rows of earlier releases does the reason decide.
func TestReasonIsNoBasis(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	ref := f.stand(Uncertain)
	by := Operator{Actor: "oncall", Reason: "not in the dashboard; evidence: a screenshot"}
	if err := f.Recover(t.Context(), ref, RecoverReject, by); err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		found, err := Records(t.Context(), f.pool, Filter{IDs: []int64{ref.ID}, Limit: 1})
		if err != nil {
			t.Fatal(err)
		}
		if got := found[0].RejectedOnWord; got != want {
			t.Errorf("rejected on a person's word: got %t, want %t", got, want)
		}
		f.force(`UPDATE weir.operations SET basis = NULL`)
	}
}
