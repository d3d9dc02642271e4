package relay

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/delivery/olditems"
	"github.com/weir-relay/weir/machine"
)

// sender is the second part of a lane. It calls the exporter with claimed items, and passes each item with its outcome to
// the settler. An item that can't be sent now is handed back, which is an outcome too. This file has the usual way. The
// files beside it have the call itself, items with keys, runs, and what other relays have to do with an outcome.
//
// The claimer's goroutine calls send, which starts a goroutine for each call. So all of a sender is safe for concurrent
// use: only its last five fields change after newSender.
type sender struct {
	*laneShared
	settler *settler

	exporter exporter.Exporter
	key      func(*machine.Item) string // nil if any items may be in flight together
	old      *olditems.Keeper           // holds back items that the provider may have forgotten; nil unless it bills
	overflow *overflow                  // sends what would wait; nil unless the exporter has one
	runDepth int                        // the most items of one run in a call
	runTime  time.Duration              // how long a run may keep its slot

	keys       keyQueues   // claimed items that wait for others with their keys
	stopping   atomic.Bool // runs don't go on
	missedSlot moment      // when an item that was claimed ahead last went back
	canaries   canaries    // of the latest outage
	account    accountWait // while the account of a new key is unknown
}

func newSender(shared *laneShared, e exporter.Exporter, old *olditems.Keeper, settler *settler) *sender {
	s := &sender{laneShared: shared, settler: settler, exporter: e, old: old, runDepth: 1, runTime: runLongest}
	s.account.news = make(chan struct{}, 1)
	if keyed, ok := e.(exporter.Keyed); ok {
		s.key = keyed.Key
	}
	if ordered, ok := e.(exporter.Ordered); ok && ordered.KeepsOrder(e) {
		s.runDepth = shared.limits.Batch
	}
	return s
}

// lease says when and how the items of one claim may be sent.
type lease struct {
	began time.Time // the claim began then, by this host's clock
	until time.Time // it holds at least until then, while this relay lives
	probe bool      // the item is a probe of the breaker
	pass  bool      // Pass has claimed the items: all are sent, and the lane learns nothing from it
	runs            // the items that follow others
}

// send sends the items of a claim, in a goroutine for each call, or for each key. It returns the longest delay of items
// that went back only to wait for their key's turn.
//
// It doesn't wait for the calls. It may wait for tokens of the rate limit, but rarely does, since the claimer asks for no
// more items than there are tokens. It also waits for the slots of items that were claimed ahead.
func (s *sender) send(ctx context.Context, c claimed) (deferred time.Duration) {
	now := time.Now()
	s.flow.Claimed(c.items)
	s.observers.emit(claimEnded{items: c.items, woken: c.woken, swept: c.swept, spent: s.spent, during: Interval{c.began, now}})
	ready := c.items[:0]
	for i := range c.items {
		it := &c.items[i] // a copy would be made on the heap
		if outcome, withheld := s.withhold(it); withheld {
			s.finishUnsent(*it, outcome)
		} else {
			ready = append(ready, *it)
		}
	}
	ready = s.overflow.take(ctx, ready, c.lease)
	ready, c.runs = s.linkRuns(ready, now)
	if s.keyed() {
		return s.sendByKey(ctx, ready, c.lease, c.ahead)
	}
	for batch := range slices.Chunk(ready, s.limits.Batch) {
		s.sendBatch(ctx, batch, c.lease)
	}
	return 0
}

// withhold returns the outcome of a claimed item that must not be sent now.
func (s *sender) withhold(it *machine.Item) (_ exporter.Outcome, withheld bool) {
	if it.Barred != "" {
		const why = "an earlier item has its identity, and was sent"
		return exporter.Outcome{Kind: exporter.Quarantined, Health: exporter.NotCalled, Code: it.Barred, Detail: why}, true
	}
	if !s.unrepeatable(it) { // once that is handed back, nothing says that its lease had expired
		if it.Unread {
			return handedBack(0, "the payloads before it fill the relay's memory"), true
		}
		if outcome, held := s.old.Holds(it); held {
			return outcome, true
		}
	}
	if why := s.spent(it); why != "" {
		return exhausted(why), true
	}
	return exporter.Outcome{}, false
}

// unrepeatable reports whether an item may have arrived at a receiver that doesn't ignore repeats.
func (s *sender) unrepeatable(it *machine.Item) bool { return s.limits.Once && it.TakenOver }

// spent returns why a claimed item must never be sent again, or "".
func (s *sender) spent(it *machine.Item) string {
	if s.unrepeatable(it) {
		return "repeat is false"
	}
	return it.Exhausted(s.store.Policy())
}

// sendBatch sends items in one call, without waiting for others, and then the rest of their runs.
func (s *sender) sendBatch(ctx context.Context, items []machine.Item, on lease) {
	s.flow.TakeSlot()
	s.awaitToken(ctx)
	crash.Go(func() {
		defer s.flow.FreeSlot()
		for {
			batch := s.withFollowers(items, on.runs)
			outcomes := s.call(ctx, "", batch, on)
			items = s.conclude(batch, outcomes, on.runs)
			if len(items) == 0 {
				return
			}
			s.awaitToken(ctx)
		}
	})
}

// awaitToken waits for a token of the rate limit.
func (s *sender) awaitToken(ctx context.Context) {
	if d := time.Until(s.flow.Token(time.Now())); d > 0 {
		wait(ctx, d)
	}
}

// conclude finishes the items of a call, and returns those that are next in their runs.
func (s *sender) conclude(items []machine.Item, outcomes []exporter.Outcome, r runs) (next []machine.Item) {
	if r.next != nil {
		return s.concludeRuns(items, outcomes, r)
	}
	s.finish(items, outcomes)
	return nil
}

// finish passes items with their outcomes to the settler. Each claimed item comes here exactly once.
func (s *sender) finish(items []machine.Item, outcomes []exporter.Outcome) {
	s.settler.add(items, outcomes)
	s.flow.Done(items)
}

// finishUnsent finishes an item without a call.
func (s *sender) finishUnsent(it machine.Item, o exporter.Outcome) {
	s.finish([]machine.Item{it}, []exporter.Outcome{o})
}

// start prepares the sender for a lane that begins to run.
func (s *sender) start() { s.stopping.Store(false) }

// stop hands back the items that wait for others with their keys, and ends runs. Calls in flight continue.
func (s *sender) stop() {
	s.stopping.Store(true)
	s.overflow.stop()
	for _, waiting := range s.keys.drain() {
		s.handBack(waiting, 0, "the relay is shutting down")
	}
}

// awaitIdle waits until each claimed item has its outcome. If ctx ends first, an exporter hasn't returned by its
// deadline, and awaitIdle returns how many items it leaves behind.
func (s *sender) awaitIdle(ctx context.Context) (left int) {
	for {
		held, _ := s.flow.Held()
		if held == 0 {
			return 0
		}
		select {
		case <-s.flow.Freed:
		case <-ctx.Done():
			s.log.Error("calls still open at shutdown", "items", held,
				"hint", "these items are sent again after their leases have expired, under the same identifiers")
			return held
		}
	}
}
