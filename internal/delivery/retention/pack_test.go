package retention

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"

	"github.com/jackc/pgx/v5"
)

// finishedItems adds items of five days ago for unequal customers, in all the forms that producers write. One in three is
// confirmed.
func finishedItems(t *testing.T, db *pgtest.DB, n int) {
	db.Exec(t, fmt.Sprintf(`
SET LOCAL session_replication_role = replica;
WITH o AS (
    INSERT INTO weir.outbox (tenant_key, subject_ref, mode, inserted_at, order_key, traceparent, payload)
    SELECT 'tenant\' || c, CASE n %% 3 WHEN 0 THEN 'request:' || n WHEN 1 THEN 'é:' || md5(n::text)::uuid ELSE md5(n::text)::uuid::text END,
           'test', at, CASE WHEN n %% 50 = 0 THEN 'key' END, CASE WHEN n %% 70 = 0 THEN 'trace' END,
           jsonb_build_object('customer', 'cus_' || c, 'meter', 'tokens',
                              'value', CASE n %% 4 WHEN 0 THEN to_jsonb(n) WHEN 1 THEN '1.50' ELSE to_jsonb(n::text) END,
                              'timestamp', CASE n %% 2 WHEN 0 THEN to_jsonb(at) ELSE to_jsonb(extract(epoch FROM at)::bigint) END)
           || CASE n %% 11 WHEN 0 THEN jsonb_build_object('dimensions', jsonb_build_object('model', n), 'note', null) ELSE '{}' END
      FROM generate_series(1, %[1]d) n,
           LATERAL (SELECT floor(power(20, (n * 0.6180339) %% 1)) AS c, now() - interval '5 days' + n * interval '3.000001 s' AS at) e
 RETURNING *
)
INSERT INTO weir.deliveries (id, identity_hash, exporter, state, from_state, lease_token, attempts, next_attempt_at,
                             first_attempt_at, accepted_at, confirmed_at, provider_ref, streamed, order_key)
SELECT id, hashtextextended(encode(identity, 'hex'), 0), exporter, CASE id %% 3 WHEN 0 THEN 'confirmed' ELSE 'accepted' END,
       CASE id %% 3 WHEN 0 THEN 'accepted' ELSE 'leased' END, id * 1000, 1 + id %% 40 / 39, inserted_at,
       inserted_at + id * interval '1 microsecond', inserted_at + interval '0.123457 s',
       CASE id %% 3 WHEN 0 THEN inserted_at + interval '1 hour' END, 'req_' || id, id %% 5 = 0, order_key
  FROM o`, n))
}

const allItemsSQL = `SELECT md5(string_agg(i::text, ' ' ORDER BY id)) FROM weir.items i`

func wantPacked(t *testing.T, db *pgtest.DB, want int64) {
	t.Helper()
	if got, err := Pack(t.Context(), relaytest.Pool(t, db), "stripe"); err != nil || got != want {
		t.Fatalf("packed %d items, want %d: %v", got, want, err)
	}
}

func wantText(t *testing.T, db *pgtest.DB, sql, want string) {
	t.Helper()
	if got := text(t, db, sql); got != want {
		t.Errorf("%s\ngot %s, want %s", sql, got, want)
	}
}

// Packing changes no column of any item, and each can be found by its id and by its identity.
func TestPackedItemsStayTheSame(t *testing.T) {
	db := pgtest.Migrated(t)
	const n = 12_000 // enough to fill the first level of identities
	finishedItems(t, db, n)
	before := text(t, db, allItemsSQL)
	db.Exec(t, `CREATE TABLE identities AS SELECT id, identity FROM weir.outbox`)

	wantPacked(t, db, n)
	wantText(t, db, allItemsSQL, before)
	wantText(t, db, `SELECT ((SELECT count(*) FROM weir.outbox) + (SELECT count(*) FROM weir.deliveries))::text`, "0")
	wantText(t, db, `SELECT (max(node) >= 512)::text FROM weir.packed_identities`, "true")
	wantText(t, db, `SELECT count(*)::text FROM identities WHERE weir.packed_id(identity) = id`, "12000")
	wantText(t, db, `SELECT count(*)::text FROM identities WHERE weir.packed_id(sha256(identity)) IS NOT NULL`, "0")
	wantText(t, db, `SELECT count(*)::text FROM weir.items_by_id(ARRAY(SELECT id FROM identities)) JOIN identities USING (id, identity)`, "12000")
	wantText(t, db, `SELECT (sum(total) = (SELECT sum((payload ->> 'value')::numeric) FROM weir.items))::text FROM weir.packs`, "true")
	wantText(t, db, `SELECT count(*)::text FROM weir.removed_items`, "0")
	wantPacked(t, db, 0)

	counts := machine.Counts{}
	err := pgx.BeginFunc(t.Context(), db.Pool(), func(tx pgx.Tx) error { return checkpoint.Count(t.Context(), tx, counts) })
	if got := counts.Nested()["stripe"]; err != nil || got[machine.Accepted] != 8000 || got[machine.Confirmed] != 4000 {
		t.Errorf("counted %v: %v", got, err)
	}
}

// What can still change, or is locked, stays until a later call finds it finished.
func TestOnlyFinishedItemsArePacked(t *testing.T) {
	db := pgtest.Migrated(t)
	finishedItems(t, db, 10)
	db.Exec(t, `SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET accepted_at = now() - interval '47 hours' WHERE id = 1;
UPDATE weir.deliveries SET state = 'rejected', last_error = 'no' WHERE id = 2;
UPDATE weir.deliveries SET provider_ref = 'duplicate?' WHERE id = 4;
UPDATE weir.outbox SET payload = payload || jsonb_build_object('timestamp', now()) WHERE id = 5`)
	locker, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer locker.Rollback(t.Context())
	if _, err := locker.Exec(t.Context(), `SELECT FROM weir.deliveries WHERE id = 7 FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	const leftSQL = `SELECT array_agg(id ORDER BY id)::text FROM weir.outbox`
	for _, want := range []int64{5, 0} {
		if got, err := Pack(t.Context(), relaytest.Pool(t, db), "stripe"); got != want || !errors.Is(err, errLocked) {
			t.Fatalf("packed %d items, want %d and the news of a lock: %v", got, want, err)
		}
	}
	wantText(t, db, leftSQL, "{1,2,4,5,7}")

	if err := locker.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, `SET LOCAL session_replication_role = replica; UPDATE weir.deliveries SET accepted_at = accepted_at - interval '2 hours' WHERE id = 1`)
	wantPacked(t, db, 2)
	wantText(t, db, leftSQL, "{2,4,5}")
	wantText(t, db, `SELECT count(*)::text FROM weir.items_by_id('{1,2,3,4,5,6,7,8,9,10}')`, "10")
}

// A packed item takes both transitions out of accepted, under the same fence.
func TestPackedItemsAreConfirmedAndRejected(t *testing.T) {
	db := pgtest.Migrated(t)
	finishedItems(t, db, 300)
	wantPacked(t, db, 300)
	store := machine.NewStore(relaytest.Pool(t, db), machine.DefaultPolicy())
	const statesSQL = `SELECT string_agg(state, ' ' ORDER BY id) FROM weir.items WHERE id <= 5`

	claims := []machine.Ref{{ID: 1, Token: 1000}, {ID: 2, Token: 1}, {ID: 3, Token: 3000}}
	if ids, err := store.Confirm(t.Context(), claims); err != nil || !slices.Equal(ids, []int64{1}) {
		t.Fatalf("confirmed %v: %v", ids, err)
	}
	wantText(t, db, statesSQL, "confirmed accepted confirmed accepted accepted")

	const othersSQL = allItemsSQL + ` WHERE id <> 4`
	others := text(t, db, othersSQL)
	var refusals []machine.Refusal
	identities, err := fetch.Values[[]byte](t.Context(), db.Pool(), "read", `SELECT identity FROM weir.packed('{3,4}')`)
	for _, identity := range identities {
		refusals = append(refusals, machine.Refusal{Identity: [32]byte(identity), Code: "no_meter"})
	}
	if err != nil {
		t.Fatal(err)
	}
	ids, err := store.Report(t.Context(), machine.Destination{Exporter: "stripe", Mode: "test"}, refusals)
	if err != nil || !slices.Equal(ids, []int64{4}) {
		t.Fatalf("rejected %v: %v", ids, err)
	}
	wantText(t, db, statesSQL, "confirmed accepted confirmed rejected accepted")
	wantText(t, db, othersSQL, others)
	wantText(t, db, `SELECT array_agg(id)::text FROM weir.attention`, "{4}")
	wantText(t, db, `SELECT (sum(items) || ' ' || sum(unconfirmed)) FROM weir.packs`, "298 198")
}

// Usage that takes a packed item's identity with a new time passes the insert, and no claim lets it go out.
func TestClaimBarsTheIdentityOfAPackedItem(t *testing.T) {
	db := pgtest.Migrated(t)
	finishedItems(t, db, 3)
	wantPacked(t, db, 3)
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT tenant_key, subject_ref || CASE id WHEN 1 THEN 'new' ELSE '' END, mode, payload || jsonb_build_object('timestamp', now())
  FROM weir.items ORDER BY id;
DELETE FROM weir.packs WHERE id = 3`)
	store := machine.NewStore(relaytest.Pool(t, db), machine.DefaultPolicy())
	items, err := store.Sweep(t.Context(), machine.Claimer{Exporter: "stripe", Owner: "test", Bills: true}, 0, 10)
	var barred []string
	for _, it := range items {
		barred = append(barred, it.Barred)
	}
	if err != nil || !slices.Equal(barred, []string{"", "repeated", "removed"}) {
		t.Errorf("barred for %q: %v", barred, err)
	}
}

// A later row with a packed item's identity doesn't stand in for that item.
func TestRepeatHidesNoPackedItem(t *testing.T) {
	db := pgtest.Migrated(t)
	finishedItems(t, db, 2)
	wantPacked(t, db, 2)
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT tenant_key, subject_ref, mode, payload || jsonb_build_object('timestamp', now()) FROM weir.items ORDER BY id`)
	pool := relaytest.Pool(t, db)
	store := machine.NewStore(pool, machine.DefaultPolicy())
	to := machine.Destination{Exporter: "stripe", Mode: "test"}
	identifier := text(t, db, `SELECT identifier FROM weir.items WHERE id = 1`)
	if original, err := store.Original(t.Context(), identifier); err != nil || original.State != machine.Accepted {
		t.Errorf("the original is %+v: %v", original, err)
	}

	first, _ := machine.ParseIdentifier(identifier)
	ids, err := store.Report(t.Context(), to, []machine.Refusal{{Identity: first, Code: "no_meter"}})
	if err != nil || !slices.Equal(ids, []int64{1}) {
		t.Errorf("rejected %v: %v", ids, err)
	}
	second, _ := machine.ParseIdentifier(text(t, db, `SELECT identifier FROM weir.items WHERE id = 2`))
	err = pgx.BeginFunc(t.Context(), pool, func(tx pgx.Tx) error {
		found, err := machine.LockReported(t.Context(), tx, to, [][32]byte{second})
		if len(found) != 1 || found[0].ID != 2 {
			t.Errorf("locked %+v", found)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	wantText(t, db, `SELECT string_agg(id || ' ' || state, ', ' ORDER BY id) FROM weir.items`, "1 rejected, 2 accepted")
	wantText(t, db, `SELECT count(*)::text FROM weir.operations WHERE reason LIKE 'it repeated item _, with the payload {%'`, "2")
}

// Packing would delete the rows of a table that refers to items.
func TestForeignKeyStopsPacking(t *testing.T) {
	db := pgtest.Migrated(t)
	finishedItems(t, db, 3)
	db.Exec(t, `CREATE TABLE notes (item bigint REFERENCES weir.deliveries ON DELETE CASCADE); INSERT INTO notes VALUES (1)`)
	_, err := Pack(t.Context(), relaytest.Pool(t, db), "stripe")
	if err == nil || !strings.Contains(err.Error(), "notes DROP CONSTRAINT notes_item_fkey") {
		t.Errorf("got %v", err)
	}
	wantText(t, db, `SELECT count(*)::text FROM notes`, "1")
}

// After a clock was set back, a million ids lie between young items and one from the future.
func TestPackerDoesNotSpinBeforeYoungItems(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, fmt.Sprintf(`
SET LOCAL session_replication_role = replica;
INSERT INTO weir.outbox (id, tenant_key, subject_ref, mode, payload, inserted_at) OVERRIDING SYSTEM VALUE
SELECT n, 't', n, 'test', '{}', now() + CASE WHEN n > %[1]d THEN interval '1 day' ELSE '0' END
  FROM (SELECT generate_series(1, %[1]d) UNION ALL SELECT 2 * %[2]d) ids (n)`, packPage, mostInSlice))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if packed, err := Pack(ctx, relaytest.Pool(t, db), "stripe"); packed != 0 || err != nil {
		t.Errorf("packed %d items: %v", packed, err)
	}
}

// Beside an old snapshot, as during a dump, a new item's claim doesn't read the dead versions that packing leaves.
func TestLookUpBesideAnOldSnapshot(t *testing.T) {
	db := pgtest.Migrated(t)
	const items, atOnce = 12_000, 60 // enough to empty the first level of identities once
	finishedItems(t, db, items)
	err := atLevel(t, db, pgx.RepeatableRead, func(snapshot pgx.Tx) error {
		if _, err := snapshot.Exec(t.Context(), `SELECT 1`); err != nil {
			return err
		}
		for from := 1; from < items; from += atOnce {
			db.Exec(t, `SELECT weir.plan_packs(ids, array_fill(ids[1], ARRAY[cardinality(ids)])), weir.pack('stripe', ids), weir.sink_identities()
			              FROM (SELECT ARRAY(SELECT generate_series($1::bigint, $2))) i (ids)`, from, from+atOnce-1)
		}
		wantText(t, db, `SELECT concat_ws(' ', (SELECT sum(items) FROM weir.packs), max(node) >= 512) FROM weir.packed_identities`, "12000 t")
		return atLevel(t, db, pgx.ReadCommitted, func(tx pgx.Tx) error {
			const pagesSQL = `SELECT pg_stat_get_xact_blocks_fetched('weir.packed_identities'::regclass)`
			var before, after int
			err := errors.Join(tx.QueryRow(t.Context(), pagesSQL).Scan(&before),
				tx.QueryRow(t.Context(), `SELECT count(weir.packed_id(sha256(int4send(n)))) FROM generate_series(1, 100) n`).Scan(nil),
				tx.QueryRow(t.Context(), pagesSQL).Scan(&after))
			if pages := (after - before) / 100; pages > 5 {
				t.Errorf("a look-up reads %d pages of the table", pages)
			}
			return err
		})
	})
	if err != nil {
		t.Fatal(err)
	}
}
