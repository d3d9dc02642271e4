package reconcile_test

import (
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/machine"
)

// deleteCustomer deletes a customer an hour ago, after all items so far.
func (r *rig) deleteCustomer(id string) {
	r.db.Exec(r, `
ALTER TABLE weir.deliveries DISABLE TRIGGER transition;
UPDATE weir.deliveries SET accepted_at = accepted_at - interval '2 hours';
ALTER TABLE weir.deliveries ENABLE TRIGGER transition`)
	request := httptest.NewRequest("DELETE", "/v1/customers/"+id, nil)
	request.SetBasicAuth("sk_test_weir", "")
	r.sandbox.Advance(-time.Hour)
	r.sandbox.Handler().ServeHTTP(httptest.NewRecorder(), request)
	r.sandbox.Advance(time.Hour)
}

// quarantineFor enqueues an item that Stripe refuses at once for its customer.
func (r *rig) quarantineFor(customer string) int64 {
	id := r.enqueue(usage{customer: customer, meter: "tokens", value: "3"})
	failure := machine.Hold{Ref: r.claim(id)[0].Ref(), Code: "customer_not_found", Detail: "none"}
	if _, err := r.store.Quarantine(r.Context(), []machine.Hold{failure}); err != nil {
		r.Fatal(err)
	}
	return id
}

const abandonedByWeirSQL = `SELECT count(*) FROM weir.deliveries WHERE abandoned_by = 'weir' AND id = ANY ($1)`

func TestDeletedCustomerNeedsNobody(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	before := r.send(usage{customer: "cus_1", meter: "tokens", value: "5"},
		usage{customer: "cus_1", meter: "seats", value: "2"})
	r.deleteCustomer("cus_1")
	after := r.send(usage{customer: "cus_1", meter: "tokens", value: "7"},
		usage{customer: "cus_1", meter: "tokens", value: "1", at: time.Hour})
	after = append(after, r.quarantineFor("cus_1"))
	for range 2 {
		r.round()
		r.noDrift()
		r.states(machine.Confirmed, before...)
		if n := r.count(abandonedByWeirSQL, after); n != 3 {
			t.Errorf("%d of 3 items are abandoned", n)
		}
	}
}

// Either the event or the customer proves a deletion. A customer who never existed waits for a person.
func TestOnlyAProvenDeletionAbandonsItems(t *testing.T) {
	for denied, want := range map[string]int64{"/v1/events": 1, "/v1/customers": 1, "/v1/events /v1/customers": 0} {
		t.Run(denied, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			r.deleteCustomer("cus_1")
			for path := range strings.FieldsSeq(denied) {
				rule := fault.Rule{Match: fault.Match{PathPrefix: path},
					Action: fault.Action{Kind: "status", Status: 403}}
				if _, err := r.sandbox.AddFault(rule); err != nil {
					t.Fatal(err)
				}
			}
			ids := []int64{r.quarantineFor("cus_1"), r.quarantineFor("misspelt")}
			r.round()
			if r.count(abandonedByWeirSQL, ids[:1]) != want || r.count(abandonedByWeirSQL, ids[1:]) != 0 {
				t.Errorf("want %d abandoned items of cus_1, and no other", want)
			}
		})
	}
}

func TestOldItemOfADeletedCustomerNeedsNoSums(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.deleteCustomer("cus_1")
	deleted := r.enqueue(usage{customer: "cus_1", meter: "tokens", value: "3"})
	unknown := r.enqueue(usage{customer: "misspelt", meter: "tokens", value: "3"})
	began := time.Now()
	clearer := r.clearer()
	for again := true; again; {
		done, err := clearer.Clear(t.Context(), r.store, machine.Age{Memory: time.Since(began)})
		if err != nil {
			t.Fatal(err)
		}
		again = done.Again > 0
	}
	r.states(machine.Pending, deleted)
	r.states(machine.Uncertain, unknown)
}
