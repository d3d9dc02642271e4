package subscription

import (
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/internal/trial/proxy"
	"github.com/weir-relay/weir/machine"
)

// overAWire returns a world whose mover's round trips are counted, and the ids of that mover's latest items.
func overAWire(t *testing.T) (w outboxWorld, wire *relaytest.Wire, ids *[]int64) {
	db := pgtest.Migrated(t)
	w = withOutbox(t, db.URL())
	wire = relaytest.OpenWire(t, db.URL())
	ids = new([]int64)
	enqueued := func(_ string, enqueued []int64) { *ids = enqueued }
	w.mover = NewMover(wire, "events", Config{}, slog.New(slog.NewTextHandler(w.log, nil)), enqueued)
	return w, wire, ids
}

// Unless its lane takes the move, a row of an outbox table waits for two round trips. A row of weir.outbox, or a window's
// item, only waits for the second.
func TestRoundTripsOfAMoveAndAClaim(t *testing.T) {
	w, wire, ids := overAWire(t)
	store := machine.NewStore(wire, machine.DefaultPolicy())
	var move, claim int
	for range 3 { // the first ones prepare their statements
		w.exec(`SELECT public.emit(gen_random_uuid()::text, 1)`)
		move = wire.Trips(func() { w.moveOnce() })
		claim = wire.Trips(func() {
			items, err := store.Claim(t.Context(), machine.Claimer{Exporter: "events", Owner: "relay"}, *ids)
			if err != nil || len(items) != 1 {
				t.Fatalf("want 1 item, got %d: %v", len(items), err)
			}
		})
	}
	if move != 1 || claim != 1 {
		t.Errorf("a move takes %d round trips and a claim %d, want 1 each", move, claim)
	}
}

// A lane leaves the items of a large transaction to the stream. Only a backlog may look like one.
func TestMoveThatEmptiesTheTableWakesAllOfItsItems(t *testing.T) {
	var sizes []int
	m := mover{enqueued: func(_ string, ids []int64) { sizes = append(sizes, len(ids)) }}
	for _, c := range []struct {
		outcome string
		want    []int
	}{{"done", []int{100, 100, 50}}, {"more", []int{250}}} {
		sizes = nil
		m.wakeLanes(moved{outcome: c.outcome, ids: make([]int64, 250), lanes: slices.Repeat([]string{"events"}, 250)})
		if !slices.Equal(sizes, c.want) {
			t.Errorf("a move with the outcome %s has woken %v, want %v", c.outcome, sizes, c.want)
		}
	}
}

// The bounds follow from the delay and from the time that has passed, so they hold on a machine of any speed.
func TestMoverDoesNotRestForTheWire(t *testing.T) {
	const distance = 20 * time.Millisecond
	w, wire, _ := overAWire(t)
	wire.Proxy.Put(proxy.Harm{Delay: distance}, proxy.ToServer)
	w.moveOnce()
	began := time.Now()
	w.moveOnce()
	took := time.Since(began)
	if rest := w.mover.mover.restAfter(distance + 2*time.Millisecond); rest > time.Millisecond {
		t.Errorf("it rests for %v after 2 ms of work", rest)
	}
	if rest := w.mover.mover.restAfter(took + 2*longestRest); rest != longestRest {
		t.Errorf("it rests for %v after a slow move, want %v", rest, longestRest)
	}
}
