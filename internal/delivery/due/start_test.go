package due

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// A poll doesn't read what an old snapshot keeps of the settled items, also while an item is open.
func TestPollPassesOverSettledItems(t *testing.T) {
	const items = 5000
	ctx := t.Context()
	db := pgtest.Migrated(t)
	old, err := db.Pool().BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead})
	if err != nil {
		t.Fatal(err)
	}
	defer old.Rollback(ctx)
	if _, err := old.Exec(ctx, `SELECT FROM weir.outbox`); err != nil {
		t.Fatal(err)
	}
	enqueue(t, db.Pool(), "settled", items)
	_, other := newTestLane(relaytest.Pool(t, db), machine.BestEffort)
	other.Sweep(RelayStarts)
	if accepted := claimAndAccept(t, other, items); accepted != items {
		t.Fatalf("%d items were accepted", accepted)
	}
	enqueue(t, db.Pool(), "open", 1)
	db.Exec(t, `UPDATE weir.deliveries SET next_attempt_at = now() + interval '1 hour', from_state = state WHERE open`)

	// The statistics of one transaction have the pages that it has read.
	tx, err := relaytest.Open(t, db.URL()).Begin(ctx)
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(ctx)
	lanes, l := newTestLane(tx, machine.BestEffort)
	lanes.pollsOften.Store(true)
	o := newLookout(lanes, nil)
	var pages []int
	for range 4 {
		o.poll(ctx)
		if claimed := claimNext(t, l, 10); len(claimed) > 0 {
			t.Fatalf("%d items were claimed", len(claimed))
		}
		read, err := fetch.Value[int](ctx, tx, "count pages", `SELECT pg_stat_get_xact_blocks_fetched('weir.deliveries'::regclass)`)
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, read)
	}
	if l.State().Later != 1 {
		t.Error("no sweep has found the open item")
	}
	if last := pages[3] - pages[2]; pages[0] < 100 || last > 12 {
		t.Errorf("pages read after each poll: %v; want the first to read the settled items, and the last a few", pages)
	}
}

// A relay's regular check finds an item that was opened below the start by no action of weir's.
func TestCheckLowersTheStart(t *testing.T) {
	db := pgtest.Migrated(t)
	first := enqueue(t, db.Pool(), "", 1)[0]
	_, l := newTestLane(relaytest.Pool(t, db), machine.BestEffort)
	l.start.raise(0, 100)
	l.Checked(first)
	if claimed := claimNext(t, l, 10); len(claimed) != 1 {
		t.Errorf("%d items were claimed", len(claimed))
	}
}
