package exportertest

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// These tests check an exporter that keeps order in a batch.

// keepsOrder reports whether a batch may have a run. Other exporters get one item of a line at a time.
func (r *rig) keepsOrder() bool {
	ordered, ok := r.export.(exporter.Ordered)
	return ok && ordered.KeepsOrder(r.export) && r.limits.Batch > 1
}

// run returns items of one line that fit into a batch, each following the one before. Their keys are the same, or they
// differ as in a line of one source.
func (r *rig) run(t *testing.T, keys int) []machine.Item {
	t.Helper()
	if r.Position == nil {
		t.Fatal("the exporter keeps order, so the destination needs Position")
	}
	items := r.items(min(40, r.limits.Batch))
	for i := range items {
		items[i].OrderKey = fmt.Sprintf("line-%d-%d", items[0].ID, i*keys/len(items))
		if i > 0 {
			items[i].Follows = items[i-1].ID
		}
	}
	return items
}

// inOrder delivers a run on a new connection, and then on one that was used before.
func inOrder(t *testing.T, r *rig) {
	if !r.keepsOrder() {
		return
	}
	for _, keys := range []int{1, 1, 4} {
		items := r.run(t, keys)
		r.accept(t, items...)
		r.expect(t, 1, items...)
		for i := 1; i < len(items); i++ {
			if r.Position(items[i].Identifier()) <= r.Position(items[i-1].Identifier()) {
				t.Errorf("item %d of the run has overtaken the one before it", i+1)
			}
		}
	}
}

func brokenRun(t *testing.T, r *rig) {
	if !r.keepsOrder() {
		return
	}
	if r.Refused == "" {
		t.Skip("the destination refuses no payload")
	}
	for _, keys := range []int{1, 1, 4} {
		items := r.run(t, keys)
		bad := len(items) / 3
		items[bad].Payload = []byte(r.Refused)
		for i, o := range r.deliver(t.Context(), t, items...) {
			switch {
			case i < bad && o.Kind != exporter.Accepted && o.Kind != exporter.Retry:
				t.Errorf("item %d, before the bad one: got %+v", i+1, o)
			case i == bad && o.Kind == exporter.Accepted:
				t.Errorf("the bad item: got %+v", o)
			case i > bad && (o.Kind != exporter.Retry || o.Cost != machine.Unsent):
				t.Errorf("item %d, behind the bad one: got %+v, want it unsent", i+1, o)
			}
		}
		r.absent(t, items[bad:]...)
	}
}
