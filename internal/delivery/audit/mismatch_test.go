package audit

import (
	"slices"
	"testing"

	"github.com/weir-relay/weir/machine"
)

// Rows that came in past the trigger are found and staged; deliveries of rows that are gone are found and
// removed.
func TestCompareAndMend(t *testing.T) {
	f := newFixture(t)
	f.backlog(50)
	f.force(`INSERT INTO weir.outbox (id, tenant_key, subject_ref, mode, mapping_version, payload, inserted_at) OVERRIDING SYSTEM VALUE
		SELECT 100 + i, 't', 'applied-' || i, 'test', '1', '{}', clock_timestamp() - i * interval '10 hours' FROM generate_series(0, 4) i`)
	f.force(`DELETE FROM weir.outbox WHERE id IN (3, 30)`)
	for _, limit := range []int{1, 7, 52, 1000} {
		var found Mismatch
		for after, first := int64(0), true; first || after != 0; first = false {
			page, next, err := Compare(t.Context(), f.pool, after, limit)
			if err != nil || next != 0 && next <= after {
				t.Fatalf("compare after %d: next is %d, %v", after, next, err)
			}
			found.Unstaged = append(found.Unstaged, page.Unstaged...)
			found.Orphaned = append(found.Orphaned, page.Orphaned...)
			after = next
		}
		if !slices.Equal(found.Unstaged, []int64{100, 101, 102, 103, 104}) || !slices.Equal(found.Orphaned, []int64{3, 30}) {
			t.Errorf("pages of %d: got %+v", limit, found)
		}
	}

	staged, removed, err := Mend(t.Context(), f.pool, []int64{1, 2, 3, 30, 100, 101, 102, 103, 104, 5000})
	if err != nil || staged != 5 || removed != 2 {
		t.Errorf("want 5 staged and 2 removed, got %d, %d, %v", staged, removed, err)
	}
	// Older than the provider is sure to remember: an earlier home may have sent it.
	if young, old := f.status(102), f.status(103); young.State != machine.Pending || old.State != machine.Quarantined || old.Reason != "unstaged" {
		t.Errorf("want the young one to go out and the old one to be held, got %s and %s (%s)", young.State, old.State, old.Reason)
	}
	if found, next, err := Compare(t.Context(), f.pool, 0, 1000); err != nil || next != 0 || len(found.Unstaged)+len(found.Orphaned) != 0 {
		t.Errorf("want nothing to be left, got %+v, %d, %v", found, next, err)
	}
}
