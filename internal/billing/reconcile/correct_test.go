package reconcile_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

// After a failover, Stripe keeps the values that it has. The difference is billed if two rounds have found it, and if
// nothing else explains it; so what is only late is never billed again.
func TestItemsFromALostHistory(t *testing.T) {
	for name, tt := range map[string]struct {
		had, value string
		others     []usage
		late       *usage // accepted, and not in Stripe's sum
		surplus    string // that is corrected, "" for none
	}{
		"less at Stripe":                 {"80", "120", nil, nil, "-40"},
		"more at Stripe":                 {"100", "80", nil, nil, "20"},
		"the same at Stripe":             {"80", "80", nil, nil, ""},
		"beside other usage":             {"80", "120", []usage{{"cus_1", "tokens", "7", minute}}, nil, "-40"},
		"the same, and other usage late": {"80", "80", nil, &usage{"cus_1", "tokens", "7", minute}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			corrected := ""
			r.config.Correct = func(_ context.Context, _ pgx.Tx, items []int64, surplus decimal.Decimal) (bool, error) {
				if corrected != "" || len(items) != 1 {
					t.Errorf("corrected %s, and again items %v by %v", corrected, items, surplus)
				}
				corrected = surplus.String()
				return true, nil
			}
			id := r.fromLostHistory(usage{"cus_1", "tokens", tt.value, minute}, tt.had)
			ids := append(r.send(tt.others...), id)
			if tt.late != nil {
				r.lose(*tt.late)
			}
			r.round()
			if corrected != "" {
				t.Errorf("one comparison was enough to correct %s", corrected)
			}
			r.round()
			r.round()
			if corrected != tt.surplus {
				t.Errorf("want %q corrected, got %q", tt.surplus, corrected)
			}
			if tt.late == nil {
				r.states(machine.Confirmed, ids...)
				r.noDrift()
			} else {
				r.states(machine.Accepted, ids...)
			}
		})
	}
}

// An hour that may need a correction doesn't wait behind a backlog.
func TestItemsFromALostHistoryComeFirst(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.config.Correct = func(context.Context, pgx.Tx, []int64, decimal.Decimal) (bool, error) { return false, nil }
	r.config.RequestsPerHour = 1
	earlier := r.send(usage{"cus_1", "tokens", "1", minute})
	id := r.fromLostHistory(usage{"cus_2", "tokens", "80", minute}, "80")
	r.round()
	r.states(machine.Confirmed, id)
	r.states(machine.Accepted, earlier...)
}

// fromLostHistory enqueues an item that Stripe has already with the value had, and that a lost history may have sent.
func (r *rig) fromLostHistory(u usage, had string) int64 {
	r.Helper()
	id := r.enqueue(u)
	gap := fmt.Sprintf("{[%s,%s)}", r.hour.Format(time.RFC3339), r.hour.Add(time.Hour).Format(time.RFC3339))
	items, err := r.store.At(machine.Home{Gaps: gap, Lost: gap}).Claim(r.Context(), machine.Claimer{Exporter: "stripe", Owner: "test"}, []int64{id})
	if err != nil || len(items) != 1 {
		r.Fatalf("claim: %v, %v", items, err)
	}
	first := items[0]
	u.value = had
	first.Payload = r.payload(u)
	r.deliver([]machine.Item{first})
	if _, err := r.store.Accept(r.Context(), []machine.Acceptance{{Ref: items[0].Ref(), Duplicate: true}}); err != nil {
		r.Fatal(err)
	}
	return id
}
