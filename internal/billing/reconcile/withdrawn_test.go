package reconcile_test

import (
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/machine"
)

// refuse makes the sandbox answer 403 on the paths with a prefix, and on no others.
func (r *rig) refuse(prefix string) {
	r.Helper()
	r.sandbox.ClearFaults()
	rule := fault.Rule{Match: fault.Match{PathPrefix: prefix}, Action: fault.Action{Kind: fault.Status, Status: http.StatusForbidden}}
	if _, err := r.sandbox.AddFault(rule); err != nil {
		r.Fatal(err)
	}
}

// While the key may neither read nor send, old items wait, and nobody is needed once its permissions are back.
func TestOldItemsOutlastAWithdrawnPermission(t *testing.T) {
	for name, knowsMeters := range map[string]bool{"the meters are refused": false, "the sums are refused": true} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			if knowsMeters {
				r.send(usage{customer: "cus_2", meter: "tokens", value: "1"})
				r.round()
			}
			id := r.enqueue(usage{customer: "cus_1", meter: "tokens", value: "3"})
			age := machine.Age{Memory: time.Microsecond}
			clearer := r.clearer()

			// The permission to send is restored first.
			for _, refused := range []string{"/", "/", "/v1/billing/meters"} {
				r.refuse(refused)
				if _, err := clearer.Clear(t.Context(), r.store, age); !errors.Is(err, reconcile.ErrDenied) {
					t.Errorf("while %s is refused: got %v", refused, err)
				}
				r.states(machine.Pending, id)
			}
			r.sandbox.ClearFaults()
			if done, err := clearer.Clear(t.Context(), r.store, age); done.Cleared != 1 || err != nil {
				t.Errorf("with its permissions: got %+v, %v", done, err)
			}
		})
	}
}

// A key that sends, but may not read, would let old items wait for ever.
func TestOldItemsOfAKeyThatOnlySendsNeedAPerson(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	id := r.enqueue(usage{customer: "cus_1", meter: "tokens", value: "3"})
	r.refuse("/v1/billing/meters")
	if _, err := r.clearer().Clear(t.Context(), r.store, machine.Age{Memory: time.Microsecond}); err != nil {
		t.Fatal(err)
	}
	r.states(machine.Uncertain, id)
}
