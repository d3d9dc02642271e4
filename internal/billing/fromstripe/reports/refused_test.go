package reports

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
	"github.com/weir-relay/weir/machine"
)

// An item that can't be rejected keeps back no other item of its report, and is rejected once it can be.
func TestRefusedItemKeepsBackNoOther(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	group := evidence.FailureGroup{Code: "archived_meter", Count: 3}
	var items []machine.Item
	for i := range 3 {
		items = append(items, r.claim("cus_gone", i))
		r.accept(items[i])
		group.Identities = append(group.Identities, items[i].Identity)
	}
	apply := func(sql string) (Outcome, error) {
		if _, err := r.pool.Exec(t.Context(), `ALTER TABLE weir.deliveries `+sql); err != nil {
			t.Fatal(err)
		}
		return Apply(t.Context(), r.pool, connection.Of(r.exporter).Destination("stripe"), &evidence.ErrorReport{ID: "evt_1", Errors: []evidence.FailureGroup{group}}, quiet)
	}
	if _, err := apply(`ADD CONSTRAINT mine CHECK (id <> 2 OR state <> 'rejected')`); err == nil || !strings.Contains(err.Error(), "item 2: ") {
		t.Errorf("want item 2 named, got %v", err)
	}
	r.state(items[0], machine.Rejected)
	r.state(items[1], machine.Accepted)
	r.state(items[2], machine.Rejected)
	if out, err := apply(`DROP CONSTRAINT mine`); err != nil || !out.First {
		t.Errorf("want the report applied again, got %+v, %v", out, err)
	}
	r.state(items[1], machine.Rejected)
}
