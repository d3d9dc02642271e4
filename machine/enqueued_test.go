package machine

import "testing"

// enqueueSQL enqueues items of the lane stripe, with a text of some bytes each, and one item of another lane.
const enqueueSQL = `
CREATE FUNCTION public.enqueue(items int, bytes int) RETURNS bigint[] LANGUAGE sql AS $$
    WITH added AS (
        INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, order_key, payload)
        SELECT CASE n WHEN 0 THEN 'other' ELSE 'stripe' END, 't', gen_random_uuid()::text, 'test', 'k' || n,
               jsonb_build_object('text', repeat('x', bytes))
          FROM generate_series(0, items) n
        RETURNING id
    )
    SELECT array_agg(id) FROM added
$$`

// Items that aren't claimed are enqueued all the same. A large result would let a frozen relay delay the commit.
func TestClaimEnqueuedTakesAllOfItsItemsOrNone(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	f.db.Exec(t, enqueueSQL)
	for _, c := range []struct {
		name                  string
		order                 Order
		items, bytes, claimed int
	}{
		{name: "as many as the limit", items: 3, claimed: 3},
		{name: "in lines", order: PerKey, items: 3, claimed: 3},
		{name: "no item of this lane", items: 0, claimed: 0},
		{name: "too many", items: 4, claimed: 0},
		{name: "nearly too large", items: 2, bytes: 32_000, claimed: 2},
		{name: "too large", items: 2, bytes: 33_000, claimed: 0},
	} {
		f.clear()
		f.enqueue("from before")
		var ids []int64
		e := Enqueuing{SQL: `SELECT ids FROM public.enqueue($1, $2) ids`, Args: []any{c.items, c.bytes}, Into: []any{&ids}}
		items, err := f.ClaimEnqueued(t.Context(), Claimer{Exporter: "stripe", Owner: "w", Order: c.order}, e, 3)
		if err != nil || len(items) != c.claimed || len(ids) != c.items+1 {
			t.Fatalf("%s: enqueued %v, and claimed %d: %v", c.name, ids, len(items), err)
		}
		var pending, leased, commits int
		err = f.db.Pool().QueryRow(t.Context(), `
SELECT count(*) FILTER (WHERE state = 'pending'), count(*) FILTER (WHERE state = 'leased'), count(DISTINCT xmin::text)
  FROM weir.deliveries`).Scan(&pending, &leased, &commits)
		if err != nil || leased != c.claimed || pending != c.items+2-c.claimed || commits != 2 {
			t.Errorf("%s: %d items are pending and %d leased, after %d commits: %v", c.name, pending, leased, commits, err)
		}
	}
}
