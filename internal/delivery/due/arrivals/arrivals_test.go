package arrivals

import (
	"cmp"
	"context"
	"math"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/aged"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// enqueue inserts n items, and returns their ids.
func enqueue(t *testing.T, db machine.DB, lane string, n int) []int64 {
	t.Helper()
	rows, err := db.Query(t.Context(), `
INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, mapping_version, payload)
SELECT $1, 't', gen_random_uuid()::text, 'test', '1', '{}' FROM generate_series(1, $2::int)
RETURNING id`, lane, n)
	ids, err := fetch.Collect(fetch.Of("enqueue", rows, err), pgx.RowTo[int64])
	if err != nil {
		t.Fatal(err)
	}
	return ids
}

func begin(t *testing.T, db *pgtest.DB) pgx.Tx {
	t.Helper()
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tx.Rollback(context.WithoutCancel(t.Context())) }) // it may have committed
	return tx
}

func finder(t *testing.T, db *pgtest.DB) *Finder {
	return &Finder{DB: pgtest.Open(t, db.URL(), machine.SessionParameters()), Lanes: []string{"a", "b"}}
}

func look(t *testing.T, f *Finder, wantMore bool, want ...Found) {
	t.Helper()
	found, more, err := f.Look(t.Context())
	if err != nil || more != wantMore || !reflect.DeepEqual(found, want) {
		t.Fatalf("got %+v, more %t, %v; want %+v, more %t", found, more, err, want, wantMore)
	}
}

func only(ids []int64) Found { return Found{Due: ids, Lowest: ids[0]} }

func TestLookFindsEachItemOnceWheneverItCommits(t *testing.T) {
	db := pgtest.Migrated(t)
	f := finder(t, db)
	slow := begin(t, db)
	late := enqueue(t, slow, "a", 1)
	a := enqueue(t, db.Pool(), "a", 2)
	b := enqueue(t, db.Pool(), "b", 1)
	enqueue(t, db.Pool(), "elsewhere", 1)
	look(t, f, false, only(a), only(b))
	for range 3 { // however long the transaction runs
		f.unread.closing.since = time.Time{}
		look(t, f, false, Found{}, Found{})
	}
	if err := slow.Commit(t.Context()); err != nil {
		t.Fatal(err)
	}
	look(t, f, false, only(late), Found{})
	look(t, f, false, Found{}, Found{})
}

func TestGapOfARollbackCloses(t *testing.T) {
	db := pgtest.Migrated(t)
	f := finder(t, db)
	failed := begin(t, db)
	enqueue(t, failed, "a", 1)
	look(t, f, false, only(enqueue(t, db.Pool(), "a", 1)), Found{})
	if err := failed.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	pgtest.Eventually(t, 30*time.Second, func() bool {
		look(t, f, false, Found{}, Found{})
		return len(f.unread.spans) == 1
	})
}

// Packing leaves gaps between the old items of other lanes. Each further look would search all of them.
func TestGapsAmongOldItemsCloseAtOnce(t *testing.T) {
	db := pgtest.Migrated(t)
	enqueue(t, db.Pool(), "a", 100)
	aged.Finish(t, db.Pool())
	db.Exec(t, `WITH d AS (DELETE FROM weir.deliveries WHERE id % 2 = 1) DELETE FROM weir.outbox WHERE id % 2 = 1`)
	slow := begin(t, db)
	late := enqueue(t, slow, "a", 1)
	f := finder(t, db)
	look(t, f, false, only(enqueue(t, db.Pool(), "a", 1)), Found{})
	if gaps := f.unread.spans[:len(f.unread.spans)-1]; !slices.Equal(gaps, []span{{low: late[0], high: late[0]}}) {
		t.Errorf("want only the gap of the running transaction, got %v", gaps)
	}
}

func TestItemsAroundABulkAreFoundAndTheBulkIsLeftToASweep(t *testing.T) {
	db := pgtest.Migrated(t)
	f := finder(t, db)
	look(t, f, false, Found{}, Found{})
	before := enqueue(t, db.Pool(), "a", 1)
	many := enqueue(t, db.Pool(), "a", page+2*bulk)
	after := enqueue(t, db.Pool(), "a", 1)
	look(t, f, true, Found{Due: after, Bulk: many[2*bulk+1:], Lowest: many[2*bulk+1]}, Found{})
	look(t, f, false, Found{Due: before, Bulk: many[:2*bulk+1], Lowest: before[0]}, Found{})
}

func TestPollFollowsTheOpenItems(t *testing.T) {
	db := pgtest.Migrated(t)
	f := finder(t, db)
	var position uint64
	var server int32
	poll := func(situation string, floors []int64, want Polled) {
		t.Helper()
		db.Exec(t, `SELECT pg_logical_emit_message(true, 'test', '')`)
		got, err := f.Poll(t.Context(), floors)
		if got.Position <= position {
			t.Errorf("%s: the position is %d after a commit, and was %d before", situation, got.Position, position)
		}
		position = got.Position
		want.Position = position
		server = cmp.Or(server, got.Server)
		want.Server = server
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("%s: got %+v, %v; want %+v", situation, got, err, want)
		}
	}
	ids := enqueue(t, db.Pool(), "a", 3)
	poll("new items", []int64{0, 0}, Polled{Highest: 3, Floors: []int64{1, 4}, Older: []bool{false, false}, Unread: true})
	look(t, f, false, only(ids), Found{})
	poll("they are still open", []int64{2, 4}, Polled{Highest: 3, Floors: []int64{2, 4}, Older: []bool{true, false}})
	db.Exec(t, `INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason) VALUES ('a', 'requeue', 1, 'rejected', 'pending', 'r')`)
	poll("a person has acted", []int64{4, 4}, Polled{Highest: 3, Floors: []int64{4, 4}, Older: []bool{false, false}, Reopened: true})
	db.Exec(t, `TRUNCATE weir.outbox, weir.deliveries`)
	poll("the tables were emptied", []int64{4, 4}, Polled{Floors: []int64{1, 1}, Older: []bool{false, false}, Reopened: true})
}

func TestGapsAreBounded(t *testing.T) {
	u := unreadFrom(1)
	var even []int64
	for id := range int64(3 * gapsMost) {
		even = append(even, 2*id+2)
	}
	u.read(even)
	newest := []span{{low: 6*gapsMost - 1, high: 6*gapsMost - 1}, {low: 6*gapsMost + 1, high: math.MaxInt64}}
	if len(u.spans) != gapsMost+1 || !slices.Equal(u.spans[gapsMost-1:], newest) {
		t.Errorf("%d spans, the last ones %v", len(u.spans), u.spans[len(u.spans)-2:])
	}
}
