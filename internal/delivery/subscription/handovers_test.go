package subscription

import (
	"testing"

	"github.com/weir-relay/weir/internal/delivery/handover"
	"github.com/weir-relay/weir/machine"
)

// takingLane takes each move that is offered to the lane events, until the test ends. run returns the move's result.
func takingLane(w outboxWorld, run func(*handover.Job) error) {
	mailbox := handover.NewMailbox()
	w.mover.HandOverTo(map[string]*handover.Mailbox{"events": mailbox})
	mailbox.Take()
	go func() {
		for {
			select {
			case <-w.Context().Done():
				return
			case <-mailbox.Offered:
			}
			if job := mailbox.Take(); job != nil {
				job.End(run(job))
			}
		}
	}()
}

// The lane needs no wake for the items of a move that it has run.
func TestHandedOverMoveAndItsClaimTakeOneRoundTrip(t *testing.T) {
	w, wire, woken := overAWire(t)
	store := machine.NewStore(wire, machine.DefaultPolicy())
	var claimed []machine.Item
	var ids []int64
	takingLane(w, func(job *handover.Job) (err error) {
		claimed, err = store.ClaimEnqueued(w.Context(), machine.Claimer{Exporter: "events", Owner: "relay"}, job.Enqueuing, 10)
		ids = job.IDs()
		return err
	})
	w.mover.expectsRows = true
	trips := 0
	for handedOver, tries := 0, 0; handedOver < 2; tries++ { // the first one prepares its statements
		if tries == 100 {
			t.Fatalf("only %d of %d moves were handed over", handedOver, tries)
		}
		claimed, *woken = nil, nil
		w.exec(`SELECT public.emit(gen_random_uuid()::text, 1)`)
		trips = wire.Trips(func() { w.moveOnce() })
		if len(claimed)+len(*woken) != 1 {
			t.Fatalf("the lane has claimed %d items, and was woken for %v", len(claimed), *woken)
		}
		handedOver += len(claimed)
	}
	if trips != 1 || len(ids) != 1 || ids[0] != claimed[0].ID {
		t.Errorf("%d round trips have enqueued %v, and claimed the item %d", trips, ids, claimed[0].ID)
	}
}

func TestMoverRunsTheMoveThatALaneGivesBack(t *testing.T) {
	w, _, woken := overAWire(t)
	offers := 0
	takingLane(w, func(*handover.Job) error {
		offers++
		return handover.ErrNotRun
	})
	w.mover.expectsRows = true
	for tries := 0; offers == 0; tries++ {
		*woken = nil
		w.exec(`SELECT public.emit(gen_random_uuid()::text, 1)`)
		if done := w.moveOnce(); done.Items != 1 || len(*woken) != 1 || tries == 100 {
			t.Fatalf("move %d has made %d items, and woken the lane for %v", tries, done.Items, *woken)
		}
	}
}

func TestWhichMovesAreOffered(t *testing.T) {
	small := moved{outcome: "done", reached: 1, lanes: []string{"events"}}
	for _, c := range []struct {
		name        string
		before      []moved
		expectsRows bool
		offered     bool
	}{
		{"after a small move", []moved{small}, true, true},
		{"after an empty look", []moved{small, {outcome: "done"}}, true, true},
		{"the first", nil, true, false},
		{"a look of an idle relay", []moved{small}, false, false},
		{"in a backlog", []moved{small, {outcome: "more", reached: 1}}, true, false},
		{"after a large move", []moved{small, {outcome: "done", reached: handoverPage}}, true, false},
		{"after a slow move", []moved{small, {outcome: "done", took: handoverAfter}}, true, false},
		{"for another relay's lane", []moved{{outcome: "done", reached: 1, lanes: []string{"hooks"}}}, true, false},
	} {
		h := handovers{mailboxes: map[string]*handover.Mailbox{"events": handover.NewMailbox()}}
		for _, r := range c.before {
			h.noteMoved(r)
		}
		q := request{pageSize: largestPage}
		h.prepare(&q, c.expectsRows)
		if (q.mailbox != nil) != c.offered || (q.pageSize == handoverPage) != c.offered {
			t.Errorf("%s: got %+v", c.name, q)
		}
		var afterFailure request
		if h.prepare(&afterFailure, true); afterFailure.mailbox != nil {
			t.Errorf("%s: the move after a failed one is offered", c.name)
		}
	}
}
