package relay

import (
	"sort"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// This file sends the runs of a claim (see machine.Runs). A run is several consecutive items of an ordered lane that
// must arrive in order. Each item is sent once its predecessor is accepted, or in the same batch if the exporter keeps
// order within a batch. Otherwise the item is handed back.
//
// With the orders per_key and per_source, a run is the first open item of a key and those that follow it: as many as
// the relay can send in a quarter of a second, and at most 1,000, or 8 while calls fail. An item that may have been
// sent before is claimed alone. There are no runs with stop_the_line or "repeat: false", or while relays differ in what
// they can send.
//
//   - The rest of a run is handed back, without using an attempt, if an item isn't accepted, if the run has lasted a
//     second or its lease is about to end, or if the relay stops.
//   - If the response to a batch is lost, only the first item of each run uses an attempt, but the horizon begins for
//     all.
//   - If the relay is killed, each item of the run whose outcome isn't saved uses an attempt, and its horizon begins,
//     even if it wasn't sent.
//   - If an earlier item of the key commits late, or is released from a hold, a run that has begun may continue
//     concurrently with that item for up to a second.

// maxRunTime is how long a run may keep its slot. A run is sized to take a quarter of that, so this limit only ends
// runs whose calls have become slow. Like every call, the calls of a run also end before their lease does.
const maxRunTime = time.Second

// runs links the items of one claim into runs. It doesn't change once a call has begun.
type runs struct {
	next map[int64]*machine.Item // each item's successor, by the item's id; nil if the claim has no runs
	stop time.Time               // no run continues after this time
}

// firsts returns how many items of a claim have no predecessor in a run. A claim returns those items first.
func firsts(items []machine.Item) int {
	return sort.Search(len(items), func(i int) bool { return items[i].Follows != 0 })
}

// linkRuns returns the items that have no predecessor, and the runs that they begin. If an item's predecessor isn't in
// ready, linkRuns hands the item back, with the rest of its run.
func (s *sender) linkRuns(ready []machine.Item, now time.Time) (_ []machine.Item, r runs) {
	n := firsts(ready)
	if n == len(ready) {
		return ready, runs{}
	}
	r = runs{next: make(map[int64]*machine.Item, len(ready)-n), stop: now.Add(s.runTime)}
	linked := make(map[int64]*machine.Item, len(ready))
	var loose []machine.Item
	for i := range ready {
		it := &ready[i]
		if before := linked[it.Follows]; before != nil {
			r.next[before.ID], before.Followed = it, true
		} else if i >= n {
			loose = append(loose, *it)
			continue
		}
		linked[it.ID] = it
	}
	s.handBackBehind(loose, "not sent yet, because an earlier item with the same order_key can't be sent now")
	return ready[:n], r
}

// withFollowers returns the batch for a call: items, and as many of their successors as the exporter can keep in order
// within one call.
func (s *sender) withFollowers(items []machine.Item, r runs) []machine.Item {
	if r.next == nil {
		return items
	}
	items = items[:len(items):len(items)]
	for i := 0; i < len(items) && len(items) < s.runDepth; i++ {
		if next := r.next[items[i].ID]; next != nil {
			items = append(items, *next)
		}
	}
	return items
}

// concludeRuns is conclude for a claim that has runs.
func (s *sender) concludeRuns(items []machine.Item, outcomes []exporter.Outcome, r runs) (next []machine.Item) {
	// unbroken has each item of this call: true if it was accepted, and so were all its predecessors.
	unbroken := make(map[int64]bool, len(items))
	for i := range items {
		before, together := unbroken[items[i].Follows]
		if together && !before {
			waiveAttempt(&items[i], &outcomes[i])
		}
		unbroken[items[i].ID] = outcomes[i].Kind == exporter.Accepted && (before || !together)
	}
	now := time.Now()
	paused, _ := s.flow.Paused(now)
	yields := paused != "" || s.stopping.Load() || now.After(r.stop)
	var broken, cut []machine.Item
	for i := range items {
		follower := r.next[items[i].ID]
		if follower == nil {
			continue
		}
		switch _, together := unbroken[follower.ID]; {
		case together:
		case !unbroken[items[i].ID]:
			broken = r.appendBehind(broken, &items[i])
		case yields:
			cut = r.appendBehind(cut, &items[i])
		default:
			next = append(next, *follower)
		}
	}
	s.finish(items, outcomes)
	s.handBackBehind(broken, whyBroken)
	s.handBackBehind(cut, "not sent yet, because earlier items with the same order_key took too long, "+
		"or the lane can't send or is stopping")
	return next
}

const whyBroken = "not sent yet, because an earlier item with the same order_key wasn't accepted"

// waiveAttempt changes the outcome of an item whose predecessor in the same batch has failed. The item's attempt
// doesn't count, and it is due as soon as it is first in its line. If it may have arrived, its horizon still begins.
func waiveAttempt(it *machine.Item, o *exporter.Outcome) {
	switch {
	case o.Kind != exporter.Retry:
	case o.Cost == machine.Unsent:
		it.FirstAttempt, *o = it.Untried, handedBack(0, whyBroken)
	default:
		o.Cost, o.After = machine.Waived, time.Nanosecond
	}
}

// appendBehind appends the given item's successors in its run to items.
func (r runs) appendBehind(items []machine.Item, it *machine.Item) []machine.Item {
	for it = r.next[it.ID]; it != nil; it = r.next[it.ID] {
		items = append(items, *it)
	}
	return items
}

// handBackBehind undoes the claims of items that were still waiting for their predecessors in a run.
func (s *sender) handBackBehind(items []machine.Item, why string) {
	if len(items) == 0 {
		return
	}
	outcomes := make([]exporter.Outcome, len(items))
	for i := range items {
		// Also undo the attempt that the claim has recorded for another copy of the database, if any. The next claim
		// records it again: see undoesClaim.
		items[i].FirstAttempt, outcomes[i] = items[i].Untried, handedBack(0, why)
	}
	s.finish(items, outcomes)
}
