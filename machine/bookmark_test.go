package machine

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// succeed ends the test after an error.
func (f *fixture) succeed(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// openTransaction begins a transaction that ends with the test at the latest.
func (f *fixture) openTransaction(isolation pgx.TxIsoLevel) pgx.Tx {
	f.Helper()
	tx, err := f.pool.BeginTx(f.Context(), pgx.TxOptions{IsoLevel: isolation})
	f.succeed(err)
	f.Cleanup(func() { _ = tx.Rollback(context.WithoutCancel(f.Context())) }) // it may have committed
	return tx
}

// inLineOf returns an item whose source and key are both line.
func inLineOf(line string) intent {
	return intent{ref: fmt.Sprint(rand.Uint64()), source: line, orderKey: line}
}

// settleMany enqueues and accepts n items in the lines k0 to k3.
func (f *fixture) settleMany(n int) {
	f.Helper()
	ids, err := fetch.Values[int64](f.Context(), f.pool, "enqueue", `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, source, order_key)
SELECT 't', gen_random_uuid(), 'test', '1', '{}', 'k' || i % 4, 'k' || i % 4 FROM generate_series(1, $1::int) i
RETURNING id`, n)
	f.succeed(err)
	f.acceptClaimed(f.Claim(f.Context(), Claimer{Exporter: "stripe", Owner: "old"}, ids))
}

func (f *fixture) acceptClaimed(items []Item, err error) {
	f.Helper()
	f.succeed(err)
	accepted := column(items, func(it *Item) Acceptance { return Acceptance{Ref: it.Ref()} })
	f.succeed(errorOf(f.Accept(f.Context(), accepted)))
}

// moveBookmark moves the bookmark as far as it goes, and returns its floor.
func (f *fixture) moveBookmark(c Claimer) int64 {
	f.Helper()
	for range 3 {
		f.succeed(errorOf(f.MoveBookmark(f.Context(), c)))
	}
	if b := f.bookmarkOf(c); b != nil {
		return b.floor
	}
	return 0
}

// answers returns the result of each search for open items.
func (f *fixture) answers(s *Store, c Claimer, ids []int64) map[string][]int64 {
	f.Helper()
	ctx := f.Context()
	all := map[string][]int64{}
	note := func(search string) func(*Item) {
		return func(it *Item) { all[search] = append(all[search], it.ID) }
	}
	sweep := func(name string) {
		f.succeed(s.DueAfter(ctx, c, 0, 10_000, note(name)))
		if c.HeadsEnd != 0 {
			f.succeed(s.DueAfter(ctx, c, c.HeadsEnd-1, 10_000, note(name)))
		}
		next, err := s.NextDue(ctx, c, time.Hour, 10_000)
		f.succeed(err)
		all["next after "+name] = column(next, func(it *ItemStatus) int64 { return it.ID })
	}
	f.succeed(s.Due(ctx, c, ids, note("claim")))
	sweep("sweep")
	var err error
	all["successors"], err = s.Successors(ctx, c, []Item{{Source: "k0", OrderKey: "k0"}, {Source: "k1", OrderKey: "k1"}})
	f.succeed(err)
	survey, err := s.Survey(ctx, []string{c.Exporter})
	f.succeed(err)
	all["oldest"] = []int64{survey.First[c.Exporter]}
	c.Heads, c.HeadsEnd, _, err = s.Heads(ctx, c)
	f.succeed(err)
	sweep("sweep among heads")
	for _, found := range all {
		slices.Sort(found)
	}
	return all
}

// wantPlainAnswers compares the store with one that has no bookmark.
func (f *fixture) wantPlainAnswers(c Claimer) {
	f.Helper()
	open, err := fetch.Values[int64](f.Context(), f.pool, "read", `SELECT id FROM weir.deliveries WHERE open`)
	f.succeed(err)
	got := fmt.Sprint(f.answers(f.Store, c, open))
	if want := fmt.Sprint(f.answers(NewStore(f.pool, f.policy), c, open)); got != want {
		f.Fatalf("with the bookmark: %.1000s\nwithout: %.1000s", got, want)
	}
}

// An item that becomes open behind settled ones is found at once, and later items of its line wait for it.
func TestBookmarkHidesNoItem(t *testing.T) {
	held := inLineOf("k0")
	held.quarantine = "held"
	// Each case prepares before the bookmark moves, and returns what opens an item afterwards.
	cases := map[string]func(f *fixture) func() error{
		"late commit": func(f *fixture) func() error {
			tx := f.openTransaction(pgx.ReadCommitted)
			f.stage(tx, inLineOf("k0"))
			return func() error { return tx.Commit(f.Context()) }
		},
		"requeue": func(f *fixture) func() error {
			id := f.stage(f.pool, held)
			return func() error { return f.Requeue(f.Context(), id, "1", operator) }
		},
		"requeue that commits late": func(f *fixture) func() error {
			tx := f.openTransaction(pgx.ReadCommitted)
			f.succeed(f.on(tx).Requeue(f.Context(), f.stage(f.pool, held), "1", operator))
			return func() error { return tx.Commit(f.Context()) }
		},
		"mend": func(f *fixture) func() error {
			id := f.stage(f.pool, inLineOf("k0"))
			f.force(`DELETE FROM weir.deliveries WHERE id = $1`, id)
			return func() error { return errorOf(f.pool.Exec(f.Context(), `SELECT weir.mend($1)`, []int64{id})) }
		},
		"restored row": func(f *fixture) func() error {
			return func() error { return errorOf(f.pool.Exec(f.Context(), withOwnIDSQL, 7, time.Hour)) }
		},
		"ids that begin again": func(f *fixture) func() error {
			return func() error {
				f.clear()
				return nil
			}
		},
	}
	shared := newFixture(t, DefaultPolicy())
	for name, prepare := range cases {
		for _, order := range Orders {
			t.Run(name+" "+string(order), func(t *testing.T) {
				f := shared.with(t)
				f.clear()
				c := f.withBookmark(order)
				open := prepare(f)
				f.settleMany(4)
				f.moveBookmark(c)
				f.succeed(open())
				f.stage(f.pool, inLineOf("k0"))
				f.wantPlainAnswers(c)
				f.moveBookmark(c)
				f.wantPlainAnswers(c)
			})
		}
	}
}

// withOwnIDSQL enqueues an item with the id $1 and the age $2.
const withOwnIDSQL = `
INSERT INTO weir.outbox (id, inserted_at, tenant_key, subject_ref, mode, mapping_version, payload, source, order_key)
OVERRIDING SYSTEM VALUE VALUES ($1, now() - $2::interval, 't', gen_random_uuid(), 'test', '1', '{}', 'k0', 'k0')`

// withBookmark returns a claimer that has a bookmark, in empty tables.
func (f *fixture) withBookmark(order Order) Claimer {
	f.Helper()
	c := Claimer{Exporter: "stripe", Owner: "w1", Order: order}
	f.succeed(errorOf(f.pool.Exec(f.Context(), `SELECT setval('weir.outbox_id_seq', $1)`, minFloor)))
	if floor := f.moveBookmark(c); floor != minFloor+1 {
		f.Fatalf("the floor is %d", floor)
	}
	return c
}

// Items that no trigger could tell from new ones keep their order, and the regular check finds them.
func TestCheckDropsAWrongBookmark(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	for _, order := range []Order{BestEffort, PerKey} {
		f.clear()
		c := f.withBookmark(order)
		f.stage(f.pool, inLineOf("k0"))
		f.stage(f.pool, inLineOf("k0"))
		f.enqueue("in no line")
		f.moveBookmark(c)
		if dropped, err := f.CheckBookmark(t.Context(), c); dropped || err != nil {
			t.Fatalf("%s: a right bookmark: dropped %t, %v", order, dropped, err)
		}
		f.db.Exec(t, withOwnIDSQL, 7, time.Duration(0))
		f.db.Exec(t, withOwnIDSQL, 8, time.Duration(0))
		if due := f.answers(f.Store, c, []int64{7, 8})["claim"]; order == PerKey && !slices.Equal(due, []int64{7}) {
			t.Errorf("%v are due", due)
		}
		f.succeed(errorOf(f.CheckBookmark(t.Context(), c)))
		f.wantPlainAnswers(c)
	}
}

// Whatever producers, relays and people do, a bookmark changes no answer.
func TestBookmarkInRandomHistories(t *testing.T) {
	pgtest.LongCore(t)
	for seed, order := range Orders {
		t.Run(string(order), func(t *testing.T) {
			f := newFixture(t, DefaultPolicy())
			ctx := t.Context()
			c := f.withBookmark(order)
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			names := []string{"", "k0", "k1"}
			late := f.openTransaction(pgx.ReadCommitted)
			var held []int64
			for step := range 120 {
				item := intent{ref: fmt.Sprint(step), source: names[random.IntN(3)], orderKey: names[random.IntN(3)]}
				switch n := random.IntN(20); {
				case n < 6:
					f.stage(f.pool, item)
				case n < 8:
					f.stage(late, item)
				case n < 11:
					f.succeed(late.Commit(ctx))
					late = f.openTransaction(pgx.ReadCommitted)
				case n < 14:
					f.acceptClaimed(f.Sweep(ctx, c, 0, 2))
				case n < 19:
					f.succeed(errorOf(f.MoveBookmark(ctx, c)))
				case len(held) == 0:
					item.quarantine = "held"
					held = append(held, f.stage(f.pool, item))
				default:
					f.succeed(f.on(late).Requeue(ctx, held[0], "1", operator))
					held = nil
				}
				f.wantPlainAnswers(c)
			}
		})
	}
}

// The floor stops before more heads than a bookmark has room for, but passes any number of items behind one head.
func TestBookmarkInABacklog(t *testing.T) {
	const backlog = bookmarkPage + 100
	f := newFixture(t, DefaultPolicy())
	f.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, source, order_key)
SELECT 't', i, 'test', '1', '{}', 'k' || i / $1, i FROM generate_series(1, $1::int) i`, backlog)
	for order, want := range map[Order]int64{PerKey: maxHeads + 1, PerSource: backlog + 1} {
		c := Claimer{Exporter: "stripe", Order: order}
		f.succeed(errorOf(f.MoveBookmark(t.Context(), c)))
		f.wantPlainAnswers(c)
		if floor := f.moveBookmark(c); floor != want {
			t.Errorf("%s: the floor is %d, want %d", order, floor, want)
		}
		f.wantPlainAnswers(c)
	}
}

// Other processes learn where to search even if no check ever meets an open item.
func TestSurveyOfAnEmptyLane(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	f.withBookmark(BestEffort)
	got, err := f.Survey(t.Context(), []string{"stripe"})
	if err != nil || got.OpenFrom["stripe"] != minFloor+1 || len(got.First) != 0 {
		t.Errorf("got %+v, %v", got, err)
	}
}

// The floor moves although some producer is always in a transaction.
func TestBookmarkBesideBusyProducers(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	c := f.withBookmark(PerKey)
	first := f.openTransaction(pgx.ReadCommitted)
	id := f.stage(first, inLineOf("k0"))
	f.moveBookmark(c)
	f.stage(f.openTransaction(pgx.ReadCommitted), inLineOf("k1"))
	f.succeed(first.Commit(t.Context()))
	if floor := f.moveBookmark(c); floor != id+1 {
		t.Errorf("the floor is %d, want %d", floor, id+1)
	}
}

// A prepared transaction holds the floor back. After a crash or a failover, no bookmark holds.
func TestBookmarkAndTheServer(t *testing.T) {
	pgtest.LongCore(t)
	ctx := t.Context()
	server := pgtest.Installed(t, map[string]string{"max_prepared_transactions": "1", "restart_after_crash": "on"})
	pool := newPool(t, server.URL("postgres"))
	f := &fixture{TB: t, Store: NewStore(pool, DefaultPolicy()), pool: pool}
	c := f.withBookmark(PerKey)
	tx := f.openTransaction(pgx.ReadCommitted)
	id := f.stage(tx, inLineOf("k0"))
	f.moveBookmark(c)
	f.succeed(errorOf(tx.Exec(ctx, `PREPARE TRANSACTION 'late'`)))
	if floor := f.moveBookmark(c); floor != id {
		t.Errorf("the floor is %d, and item %d is only prepared", floor, id)
	}
	f.succeed(errorOf(pool.Exec(ctx, `COMMIT PREPARED 'late'`)))

	b := f.bookmarkOf(c)
	standby, err := server.Standby(ctx, map[string]string{"max_prepared_transactions": "1"})
	f.succeed(err)
	t.Cleanup(func() { f.succeed(standby.Stop()) })
	f.succeed(standby.Promote(ctx))
	if _, _, err := f.on(newPool(t, standby.URL("postgres"))).readHeads(ctx, c.Exporter, b); !errors.Is(err, errOtherEpoch) {
		t.Errorf("after a failover: %v", err)
	}

	backend, err := fetch.Value[int](ctx, tx, "read", `SELECT pg_backend_pid()`)
	f.succeed(err)
	f.succeed(syscall.Kill(backend, syscall.SIGKILL)) // the postmaster stays, and recovers
	pgtest.Eventually(t, time.Minute, func() bool {
		_, _, err := f.readHeads(ctx, c.Exporter, b)
		return errors.Is(err, errOtherEpoch)
	})
}

// No statement for an item, a sweep or a check reads what an old snapshot keeps, also while an old item keeps failing.
func TestOldSnapshotCostsNoPages(t *testing.T) {
	f := newFixture(t, DefaultPolicy())
	f.succeed(errorOf(f.openTransaction(pgx.RepeatableRead).Exec(t.Context(), `SELECT pg_current_xact_id()`)))
	failing := f.claimed(f.stage(f.pool, inLineOf("failing")))
	f.stage(f.pool, inLineOf("failing"))
	f.settleMany(1000)
	before := map[Order]map[string]int{}
	for _, order := range Orders {
		before[order] = f.pagesByStatement(order)
	}
	f.settleMany(3000)
	compare := func() {
		t.Helper()
		for _, order := range Orders {
			for name, pages := range f.pagesByStatement(order) {
				const slack = 30 // the settled items have over 150 pages
				if pages > before[order][name]+slack {
					t.Errorf("%s: %s reads %d pages, and read %d before", order, name, pages, before[order][name])
				}
			}
		}
	}
	compare()
	f.acceptClaimed([]Item{*failing}, nil)
	f.acceptClaimed(f.Sweep(t.Context(), Claimer{Exporter: "stripe", Owner: "old"}, 0, 10))
	compare()
}

// The sweep of a backlog passes over all that was settled behind an old item, and keeps that item's line waiting.
func TestBacklogBehindAnOldItem(t *testing.T) {
	const settled = 4000
	f := newFixture(t, DefaultPolicy())
	ctx := t.Context()
	f.succeed(errorOf(f.openTransaction(pgx.RepeatableRead).Exec(ctx, `SELECT 1`)))
	f.claimed(f.stage(f.pool, inLineOf("failing")))
	f.settleMany(settled)
	stores := map[Order]*Store{}
	for _, order := range []Order{BestEffort, PerKey, PerSource} {
		f.Store = NewStore(f.pool, f.policy)
		f.moveBookmark(Claimer{Exporter: "stripe", Order: order})
		stores[order] = f.Store
	}
	f.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, source, order_key)
SELECT 't', i, 'test', '1', '{}', 'k0', 'k0' FROM generate_series(1, $1::int) i`, bookmarkPage)
	for _, line := range []string{"failing", "k0", "k1", "a", ""} {
		f.stage(f.pool, inLineOf(line))
	}
	for order, store := range stores {
		f.Store = store
		c := Claimer{Exporter: "stripe", Owner: "w1", Order: order}
		f.wantPlainAnswers(c)
		var err error
		c.Heads, c.HeadsEnd, _, err = f.Heads(ctx, c)
		f.succeed(err)
		tx := f.openTransaction(pgx.ReadCommitted)
		before := f.pagesRead(tx)
		items, err := f.on(tx).Sweep(ctx, c, max(0, c.HeadsEnd-1), 3)
		if pages := f.pagesRead(tx) - before; err != nil || len(items) != 3 || pages > 100 {
			t.Errorf("%s: claimed %d items from %d pages, %v", order, len(items), pages, err)
		}
		f.succeed(tx.Rollback(ctx))
	}
}

// pagesRead returns a counter of the pages of weir.deliveries that a transaction has read.
func (f *fixture) pagesRead(tx pgx.Tx) int {
	f.Helper()
	n, err := fetch.Value[int](f.Context(), tx, "read", `SELECT pg_stat_get_xact_blocks_fetched('weir.deliveries'::regclass)`)
	f.succeed(err)
	return n
}

// pagesByStatement returns how many pages of weir.deliveries each statement of a lane reads for one new item.
func (f *fixture) pagesByStatement(order Order) map[string]int {
	f.Helper()
	ctx := f.Context()
	c := Claimer{Exporter: "stripe", Owner: "w1", Order: order, Runs: Runs{Length: 10, Items: 10}}
	f.moveBookmark(c)
	tx := f.openTransaction(pgx.ReadCommitted)
	s := f.on(tx)
	ids := []int64{f.stage(tx, inLineOf("k0"))}
	pages := map[string]int{}
	sum := 0
	count := func(name string, err error) {
		f.succeed(err)
		now := f.pagesRead(tx)
		pages[name] = now - sum
		sum = now
	}
	count("", nil)
	clear(pages)
	count("claim", errorOf(s.Claim(ctx, c, ids)))
	count("look-up", errorOf(s.Lookup(ctx, c, ids)))
	count("successors", errorOf(s.Successors(ctx, c, []Item{{Source: "k1", OrderKey: "k1"}})))
	var err error
	c.Heads, c.HeadsEnd, _, err = s.Heads(ctx, c)
	count("heads", err)
	count("sweep", errorOf(s.Sweep(ctx, c, 0, 100)))
	if order != StopTheLine { // there, nothing is settled behind an item that fails
		count("others tried", errorOf(s.OthersTried(ctx, c, []int64{1})))
	}
	count("next due", errorOf(s.NextDue(ctx, c, time.Hour, 100)))
	count("survey", errorOf(s.Survey(ctx, []string{"stripe"})))
	count("unserved", errorOf(s.Unserved(ctx, []string{"stripe"})))
	f.succeed(tx.Rollback(ctx))
	return pages
}
