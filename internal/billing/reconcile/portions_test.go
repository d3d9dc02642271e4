package reconcile_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// age moves all acceptances back.
func (r *rig) age(by string) {
	r.db.Exec(r, `SET LOCAL session_replication_role = replica;
		UPDATE weir.deliveries SET accepted_at = accepted_at - interval '`+by+`'`)
}

func (r *rig) wantSpent(want int64) {
	r.Helper()
	if got := r.count(`SELECT coalesce(sum(value::int), 0) FROM weir.reconcilers, jsonb_each_text(spent)`); got != want {
		r.Errorf("%d requests are spent, want %d", got, want)
	}
}

// A bucket gets one entry, although its items are read in several portions.
func TestPortionsShareAnEntry(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.MaxItems = 2
	for range 6 {
		r.lose(usage{"cus_1", "tokens", "1", 0})
	}
	r.round()
	if n := r.count(`SELECT count(*) FROM weir.awaiting`); n != 1 {
		t.Errorf("%d entries", n)
	}
}

// renaming reads another customer than the payload names.
type renaming struct{ reconcile.Records }

func (n renaming) Usage(item *machine.Item) (ledger.Usage, bool) {
	u, ok := n.Records.Usage(item)
	if u.Customer == "cus_old" {
		u.Customer = "cus_1"
	}
	return u, ok
}

// Portions change no result, and the items of a differing hour are there for a decision.
func TestReviewWorksInPortions(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Records = renaming{r.config.Records}
	ids := []int64{r.lose(usage{"cus_old", "tokens", "5", 0})}
	r.foreign(usage{"cus_1", "tokens", "5", 0})
	for i := range 6 {
		ids = append(ids, r.send(usage{"cus_1", "tokens", "1", time.Duration(i/2) * -30 * time.Hour})...)
	}
	dropped := r.lose(usage{"cus_2", "tokens", "7", 0})
	whole := r.examine(reconcile.Query{})

	r.config.MaxItems = 1
	report, confirmed, err := r.reconciler().Review(t.Context(), reconcile.Query{MaxRequests: 10}, true)
	if err != nil || confirmed != len(ids) || report.Requests != 4 || report.Skipped != 0 || len(report.Comparisons) != 4 {
		t.Fatalf("confirmed %d: %+v, %v", confirmed, report, err)
	}
	for i, got := range report.Comparisons {
		want := whole.Comparisons[i]
		if got.Key != want.Key || got.Status != want.Status || got.Items != want.Items ||
			got.Status == reconcile.Differs && got.Fingerprint("missing") != want.Fingerprint("missing") {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
	r.states(machine.Confirmed, ids...)
	r.states(machine.Accepted, dropped)
	wantDrift(t, r.drift(), "weir", "7", "0")
}
