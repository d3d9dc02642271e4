package retention

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/migrations"
)

// packedHistory has 600 packed items. All of cus_1 are confirmed, and the other customers have unconfirmed ones.
func packedHistory(t *testing.T) (*pgtest.DB, purge.Store) {
	db := pgtest.Migrated(t)
	finishedItems(t, db, 600)
	db.Exec(t, `SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries d SET state = 'confirmed', from_state = 'accepted', confirmed_at = accepted_at + interval '1 hour'
  FROM weir.outbox o WHERE o.id = d.id AND o.payload ->> 'customer' = 'cus_1';
UPDATE weir.outbox SET row_created_at = '2020-01-01Z' WHERE id = 7;
CREATE TABLE were AS SELECT id, identity, state, accepted_at, confirmed_at FROM weir.outbox JOIN weir.deliveries USING (id)`)
	wantPacked(t, db, 600)
	return db, purge.Store{DB: relaytest.Pool(t, db)}
}

func numbers(t *testing.T, db *pgtest.DB, sql string) []int64 {
	t.Helper()
	found, err := fetch.Values[int64](t.Context(), db.Pool(), "read", sql)
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// A pack goes when all its items may go, and leaves what keeps them from being billed again.
func TestRelaysRemovePacks(t *testing.T) {
	db, store := packedHistory(t)
	due := numbers(t, db, `SELECT sum(items) FROM weir.packs WHERE unconfirmed = 0`)[0]
	unconfirmed := numbers(t, db, `SELECT count(*) FROM were WHERE state = 'accepted'`)[0]
	mustRemove(t, &Lane{Store: store, Rule: purge.Retention{Lane: "stripe", Keep: 6 * 24 * time.Hour, Accepted: true}}, 0)
	mustRemove(t, &Lane{Store: store, Rule: purge.Retention{Lane: "other", Keep: time.Hour, Accepted: true}}, 0)

	l := &Lane{Store: store, Rule: purge.Retention{Lane: "stripe", Keep: time.Hour}}
	if old, err := Count(t.Context(), store, l.Rule, 0); err != nil || due == 0 || old != (Old{Due: due, Unconfirmed: unconfirmed}) {
		t.Errorf("counted %+v, want %d and %d: %v", old, due, unconfirmed, err)
	}
	mustRemove(t, l, due)
	if l.Unconfirmed != unconfirmed {
		t.Errorf("%d unconfirmed items, want %d", l.Unconfirmed, unconfirmed)
	}
	const goneSQL = ` FROM were WHERE id NOT IN (SELECT id FROM weir.items))`
	wantText(t, db, `SELECT (removed = (SELECT jsonb_build_object('stripe', jsonb_build_object('packed_confirmed', -count(*)))`+goneSQL+`
	                   AND (confirmed ->> 'stripe')::timestamptz = (SELECT max(confirmed_at)`+goneSQL+`
	                   AND unconfirmed IS NULL)::text FROM weir.removals`, "true")
	wantText(t, db, `SELECT (count(*) = (SELECT count(*) FROM weir.items))::text FROM weir.items_by_id(ARRAY(SELECT id FROM were))`, "true")

	l.Rule.Accepted = true
	db.Exec(t, `
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, next_check_at, candidates)
VALUES ('stripe', 'test', 'tokens', 'cus_2', now() - interval '6 days', 'sum', 2, 1, 'weir', '', now(), '[]')`)
	mustRemove(t, l, 0)
	db.Exec(t, `UPDATE weir.drifts SET resolved_at = now()`)
	mustRemove(t, l, 600-due)
	wantText(t, db, `SELECT ((unconfirmed ->> 'stripe')::timestamptz >= (SELECT max(accepted_at) FROM were WHERE state = 'accepted')
	                   AND (confirmed ->> 'stripe')::timestamptz = (SELECT max(confirmed_at) FROM were))::text FROM weir.removals`, "true")
	wantText(t, db, `SELECT (array_agg(block) || weir.last_packed_id())::text FROM weir.packed_ids`, "{2,600}")
	wantText(t, db, `SELECT count(*)::text FROM were WHERE weir.packed_id(identity) = id`, "600")
	wantText(t, db, `SELECT array_agg(id)::text FROM weir.removed_items r LEFT JOIN were ON (were.identity, r.row_created_at) = (r.identity, '2020-01-01Z')`, "{7}")
}

// weir gc removes exactly the items that it has counted and listed, packed or not.
func TestGCRemovesWhatItLists(t *testing.T) {
	db, store := packedHistory(t)
	db.Exec(t, `SELECT weir.unpack(ARRAY(SELECT identity FROM were WHERE id % 100 IN (1, 3)))`)
	for _, accepted := range []bool{false, true} {
		rule := purge.Retention{Keep: time.Hour, Accepted: accepted}
		before := numbers(t, db, `SELECT id FROM weir.items ORDER BY id`)
		var listed []int64
		for after := int64(0); ; after = listed[len(listed)-1] {
			ids, err := store.RemovableIDs(t.Context(), rule, after, 37)
			if err != nil {
				t.Fatal(err)
			}
			if len(ids) == 0 {
				break
			}
			listed = append(listed, ids...)
		}
		found, err := store.Removable(t.Context(), rule, 0, math.MaxInt64)
		if err != nil {
			t.Fatal(err)
		}
		var counted int64
		for _, f := range found {
			counted += f.Items
		}
		removed, err := store.RemoveAll(t.Context(), rule, 50)
		left := numbers(t, db, `SELECT id FROM weir.items`)
		gone := slices.DeleteFunc(before, func(id int64) bool { return slices.Contains(left, id) })
		if err != nil || removed < 100 || removed != counted || int(removed) != len(gone) || !slices.Equal(gone, listed) {
			t.Fatalf("%+v: counted %d, removed %d: %v\nlisted %v\ngone   %v", rule, counted, removed, err, listed, gone)
		}
	}
	wantText(t, db, `SELECT count(*)::text FROM weir.items`, "0")
}

// A rollback leaves packed items as they are.
func TestDowngradeKeepsPackedItems(t *testing.T) {
	db, _ := packedHistory(t)
	before := text(t, db, allItemsSQL)
	if err := migrations.Down(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	wantText(t, db, allItemsSQL, before)
}
