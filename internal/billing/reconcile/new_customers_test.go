package reconcile_test

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/machine"
)

// lookUpNew returns how many requests that takes.
func (r *rig) lookUpNew() int {
	r.Helper()
	before := r.sandbox.Reads()
	if err := r.reconciler().LookUpNewCustomers(r.Context()); err != nil {
		r.Fatal(err)
	}
	return r.sandbox.Reads() - before
}

func TestEachNewCustomerIsLookedUpOnce(t *testing.T) {
	r := newRig(t, onlyCustomer("cus_1"))
	known := r.send(usage{"cus_1", "tokens", "5", minute})
	if requests := r.lookUpNew(); requests != 1 {
		t.Errorf("a new customer takes %d requests", requests)
	}
	known = append(known, r.send(usage{"cus_1", "tokens", "5", 2 * minute})...)
	dropped := r.send(usage{"cus_typo", "tokens", "5", minute})
	if requests := r.lookUpNew(); requests != 1 {
		t.Errorf("a known and a new customer take %d requests", requests)
	}
	r.states(machine.Accepted, known...)
	r.states(machine.Rejected, dropped...)
	if requests := r.lookUpNew(); requests != 0 {
		t.Errorf("no new customer takes %d requests", requests)
	}
}

// A wave of sign-ups leaves the allowance to the invoices, and those who have to wait get their turn.
func TestLookUpsOfNewCustomersAreLimited(t *testing.T) {
	r := newRig(t, onlyCustomer("cus_1"))
	r.config.Allowance = 10_000
	var wave []usage
	for i := range 70 {
		wave = append(wave, usage{fmt.Sprint("cus_typo", i), "tokens", "5", minute})
	}
	dropped := r.send(wave...)
	if requests := r.lookUpNew() + r.lookUpNew(); requests < 50 || requests > 60 {
		t.Errorf("%d requests at once", requests)
	}
	r.db.Exec(t, `UPDATE weir.audits SET result = jsonb_set(result::jsonb, '{at}', to_jsonb(now() - interval '12 hours'))
		WHERE kind = 'new_customers/stripe'`)
	r.lookUpNew()
	r.states(machine.Rejected, dropped...)
	if spent := r.count(`SELECT sum(value::int) FROM weir.reconcilers, jsonb_each_text(spent)`); spent != 70 {
		t.Errorf("%d requests are deducted", spent)
	}
}
