package reconcile_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

// An item that can't be confirmed keeps back neither its own hour's other items nor other hours.
func TestRefusedItemStaysAcceptedAlone(t *testing.T) {
	for name, refuse := range map[string]string{
		"raises": `RAISE 'not this one'`,
		"skips":  `NULL`,
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			ids := r.send(usage{"cus_1", "tokens", "5", minute}, usage{"cus_1", "tokens", "7", minute}, usage{"cus_1", "tokens", "11", minute},
				usage{"cus_2", "tokens", "1", minute})
			r.db.Exec(t, `CREATE FUNCTION mine() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN `+refuse+`; RETURN NULL; END $$;
				CREATE TRIGGER mine BEFORE UPDATE ON weir.deliveries FOR EACH ROW WHEN (NEW.id = 2) EXECUTE FUNCTION mine()`)
			if _, err := r.reconciler().RunIfDue(t.Context()); err == nil || !strings.Contains(err.Error(), "item 2: ") {
				t.Errorf("want item 2 named, got %v", err)
			}
			r.states(machine.Confirmed, ids[0], ids[2], ids[3])
			r.db.Exec(t, `DROP FUNCTION mine CASCADE`)
			r.round()
			r.states(machine.Confirmed, ids...)
			r.noDrift()
			if sum := r.count(`SELECT value::bigint FROM weir.buckets WHERE customer = 'cus_1'`); sum != 23 {
				t.Errorf("the bucket has %d, want 23", sum)
			}
		})
	}
}

// A drift that the database refuses to record keeps no other hour from being confirmed.
func TestRefusedDriftCostsOnlyItsHour(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.db.Exec(t, `ALTER TABLE weir.drifts ADD CONSTRAINT mine CHECK (customer <> 'cus_a')`)
	r.lose(usage{customer: "cus_a", meter: "tokens", value: "1"})
	good := r.send(usage{customer: "cus_b", meter: "tokens", value: "1"})
	if _, err := r.reconciler().RunIfDue(t.Context()); err == nil || !strings.Contains(err.Error(), "cus_a") || !strings.Contains(err.Error(), "mine") {
		t.Errorf("want an error that names the hour and the constraint, got %v", err)
	}
	r.states(machine.Confirmed, good...)
}
