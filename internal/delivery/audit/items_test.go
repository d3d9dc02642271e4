package audit

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/machine"
)

// Each call stands for another relay: only the database knows how far the round is.
func TestAuditFindsIncompleteItemsAPageAtATime(t *testing.T) {
	f := newFixture(t)
	step := func(what string, rest, most time.Duration, want Incomplete) {
		t.Helper()
		if got, err := items(t.Context(), f.pool, rest, false, 10, most); got.Incomplete != want || got.Counts != nil || err != nil {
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

	if _, _, err := Mend(t.Context(), f.pool, []int64{15, 34}); err != nil {
		t.Fatal(err)
	}
	step("repaired", time.Hour, time.Hour, Incomplete{})

	f.force(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'applied', 'test', '1', '{}')`)
	step("resting", time.Hour, time.Hour, Incomplete{})
	step("a new row", 0, time.Hour, Incomplete{Unstaged: 1})

	f.force(`DELETE FROM weir.outbox WHERE subject_ref = 'applied'`)
	step("removed", 0, time.Hour, Incomplete{})
	f.force(`DELETE FROM weir.deliveries WHERE id = 35`)
	f.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) SELECT 't', i, 'test', '1', '{}' FROM generate_series(1, 25) i`)
	for range 3 {
		step("sound new items don't hurry the round", 0, time.Hour, Incomplete{})
	}
	step("page 4", 0, time.Hour, Incomplete{Unstaged: 1})

	f.force(`UPDATE weir.audits SET result = '{"unstaged": 7}', next_at = now() + interval '12 hours'`)
	step("the result of release df61312", time.Minute, time.Hour, Incomplete{Unstaged: 1})
}

func TestAuditCountsItemsAPageAtATime(t *testing.T) {
	f := newFixture(t)
	step := func(what string, count bool, most time.Duration, pending, accepted int64) {
		t.Helper()
		got, err := items(t.Context(), f.pool, 0, count, 10, most)
		if got.Counts.Get("stripe", machine.Pending) != pending || got.Counts.Get("stripe", machine.Accepted) != accepted || err != nil {
			t.Fatalf("%s: want %d pending and %d accepted, got %v, %v", what, pending, accepted, got.Counts.Nested(), err)
		}
	}
	if got, err := Items(t.Context(), f.pool, 0, true); got.Counts == nil || err != nil {
		t.Fatalf("an empty table has counts too: got %+v, %v", got, err)
	}
	f.backlog(25)
	step("a round that doesn't count", false, 0, 0, 0)
	step("begins again", true, 0, 0, 0)
	step("and goes on counting in a relay that needs no counts", false, time.Hour, 25, 0)

	f.send(25)
	step("an item was sent", true, time.Hour, 24, 1)
	f.force(`DELETE FROM weir.deliveries WHERE id = 24; DELETE FROM weir.outbox WHERE id = 24`)
	step("idle, page 1", true, time.Hour, 24, 1)
	step("idle, page 2", true, time.Hour, 24, 1)
	step("idle, page 3", true, time.Hour, 23, 1)
}

// Between two rounds, an audit reads no old rows, but still compares the new ones.
func TestAuditRoundsRestAfterManyIDs(t *testing.T) {
	f := newFixture(t)
	want := func(unstaged int) {
		t.Helper()
		if got, err := Items(t.Context(), f.pool, 0, false); err != nil || got.Unstaged != unstaged {
			t.Fatalf("got %+v, %v, want %d unstaged", got, err, unstaged)
		}
	}
	const unstage = `DELETE FROM weir.deliveries WHERE id = $1`
	f.db.Exec(t, `SELECT setval('weir.outbox_id_seq', $1)`, manyIDs)
	old := f.enqueue("old")
	want(0)
	f.force(unstage, old)
	want(0)
	f.db.Exec(t, `UPDATE weir.audits SET at = at - $1::interval`, roundsApart)
	want(1)
	f.db.Exec(t, `SELECT weir.mend($1)`, []int64{old})
	want(0)
	f.force(unstage, f.enqueue("new"))
	want(1)
}
