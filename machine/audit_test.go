package machine

import (
	"testing"
	"time"
)

// Each call stands for another relay: only the database knows how far the round is.
func TestAuditFindsIncompleteItemsAPageAtATime(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	step := func(what string, rest, most time.Duration, want Incomplete) {
		t.Helper()
		if got, err := f.audit(t.Context(), rest, 10, most); got != want || err != nil {
			t.Fatalf("%s: want %+v, got %+v, %v", what, want, got, err)
		}
	}
	f.backlog(35)
	step("the first round", 0, time.Hour, Incomplete{})

	f.force(`DELETE FROM weir.outbox WHERE id = 15`)
	f.force(`DELETE FROM weir.deliveries WHERE id = 34`)
	step("idle, page 1", 0, time.Hour, Incomplete{})
	step("idle, page 2", 0, time.Hour, Incomplete{Orphaned: 1})
	step("after a finding", 0, time.Hour, Incomplete{1, 1})
	step("out of time after page 1", 0, 0, Incomplete{1, 1})
	step("the second round counts nothing twice", 0, time.Hour, Incomplete{1, 1})

	if _, _, err := f.Mend(t.Context(), []int64{15, 34}); err != nil {
		t.Fatal(err)
	}
	step("repaired", time.Hour, time.Hour, Incomplete{})

	f.force(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'applied', 'test', '1', '{}')`)
	step("resting", time.Hour, time.Hour, Incomplete{})
	step("a new row", 0, time.Hour, Incomplete{Unstaged: 1})

	f.force(`DELETE FROM weir.outbox WHERE subject_ref = 'applied'`)
	step("removed", 0, time.Hour, Incomplete{})
	f.force(`DELETE FROM weir.deliveries WHERE id = 35`)
	f.force(`UPDATE weir.audits SET at = now() - interval '25 hours'`)
	step("an old result", 0, time.Hour, Incomplete{Unstaged: 1})

	f.force(`UPDATE weir.audits SET result = '{"unstaged": 7}', next_at = now() + interval '12 hours'`)
	step("the result of release df61312", time.Minute, time.Hour, Incomplete{Unstaged: 1})
}
