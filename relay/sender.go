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

// sender is the second part of a lane. It calls the exporter with claimed items, and passes each item with its outcome
// to the settler. An item that can't be sent now is handed back: it gets an outcome that undoes its claim. This file
// has the usual path. The other sender_*.go files cover the call itself, items with keys, runs, items that are claimed
// ahead, and outcomes that depend on other relays.
//
// The claimer's goroutine calls send, which starts a goroutine for each call. So a sender must be safe for concurrent
// use: only its last five fields change after newSender.
type sender struct {
	*laneShared
	settler *settler

	exporter exporter.Exporter
	key      func(*machine.Item) string // nil if any items may be in flight together
	old      *olditems.Keeper           // withholds items that the provider may have forgotten; nil unless it bills
	overflow *overflow                  // batches items that would wait for a call; nil if the exporter can't
	runDepth int                        // the most items of one run in a call
	runTime  time.Duration              // how long a run may keep its slot

	keys       keyQueues   // claimed items that wait for others with their keys
	stopping   atomic.Bool // set at shutdown, so that runs don't continue
	missedSlot moment      // when an item that was claimed ahead last failed to get a slot
	canaries   canaries    // of the latest outage
	account    accountWait // while the account of a new key is unknown
}

func newSender(shared *laneShared, e exporter.Exporter, old *olditems.Keeper, settler *settler) *sender {
	s := &sender{laneShared: shared, settler: settler, exporter: e, old: old, runDepth: 1, runTime: maxRunTime}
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
	began time.Time // when the claim began, by this host's clock
	until time.Time // the lease lasts at least until then, if this relay stays alive
	probe bool      // the item is a probe of the breaker
	pass  bool      // claimed by Pass: all items are sent, and flow control ignores the results
	runs            // the items that follow others in runs
}

// send sends the items of a claim, in a goroutine for each call, or for each key. It returns the longest delay of the
// items that it handed back only because their key's queue was full.
//
// It doesn't wait for the calls. It may wait for tokens of the rate limit, but rarely does, since the claimer asks for
// no more items than there are tokens. It also waits for the slots of items that were claimed ahead.
func (s *sender) send(ctx context.Context, c claimed) (deferred time.Duration) {
	now := time.Now()
	s.flow.Claimed(c.items)
	s.observers.emit(claimEnded{items: c.items, woken: c.woken, swept: c.swept, whyExhausted: s.whyExhausted, during: Interval{c.began, now}})
	ready := c.items[:0]
	for i := range c.items {
		it := &c.items[i] // a pointer, since a copy would escape to the heap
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
		const why = "this item repeats an earlier one with the same identity, which was already sent"
		return exporter.Outcome{Kind: exporter.Quarantined, Health: exporter.NotCalled, Code: it.Barred, Detail: why}, true
	}
	// Never hand back an unrepeatable item: that would erase the only sign that its earlier lease had expired.
	if !s.unrepeatable(it) {
		if it.Unread {
			return handedBack(0, "not sent yet, because the payloads of earlier items fill the relay's memory"), true
		}
		if outcome, held := s.old.Holds(it); held {
			return outcome, true
		}
	}
	if why := s.whyExhausted(it); why != "" {
		return exhausted(why), true
	}
	return exporter.Outcome{}, false
}

// unrepeatable reports whether an item may already have arrived at a receiver that doesn't ignore duplicates.
func (s *sender) unrepeatable(it *machine.Item) bool { return s.limits.Once && it.TakenOver }

// whyExhausted returns why a claimed item must never be sent again, or "".
func (s *sender) whyExhausted(it *machine.Item) string {
	if s.unrepeatable(it) {
		return "the lane has repeat: false, and the item's lease expired during an attempt"
	}
	return it.Exhausted(s.store.Policy())
}

// sendBatch starts a goroutine that sends items in one call, and then the rest of their runs in further calls.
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

// stop hands back the items that are queued behind their keys or for the overflow, and keeps runs from continuing.
// Calls in flight continue.
func (s *sender) stop() {
	s.stopping.Store(true)
	s.overflow.stop()
	for _, waiting := range s.keys.drain() {
		s.handBack(waiting, 0, "not sent yet, because the relay was shutting down")
	}
}

// awaitIdle waits until each claimed item has its outcome. If ctx ends first, an exporter hasn't returned by its
// deadline, and awaitIdle returns how many items still have no outcome.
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
