package reconcile_test

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/machine"
)

// lesson 41: an item that can't be confirmed keeps back neither its own hour's other items nor other hours.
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
