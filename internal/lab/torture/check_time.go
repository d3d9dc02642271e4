package torture

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/machine"
)

// checkWaits is the verdict of a bad day. Each item is accepted promptly, or else the fault has touched it, and it is
// accepted soon after the fault's end.
func (w *world) checkWaits(byIdentifier map[string]row, h harm) {
	if len(byIdentifier) != w.truth.size() {
		w.fail("%d items were committed, and %d are there", w.truth.size(), len(byIdentifier))
	}
	rows := slices.SortedFunc(maps.Values(byIdentifier), func(a, b row) int { return cmp.Compare(a.id, b.id) })

	var longestUntouched, longestRecovery time.Duration
	var repeats, untouched, mostAttempts int
	heldUntil := map[string]time.Time{} // when the latest touched item of each line was accepted
	for _, r := range rows {
		it, _ := w.truth.of(r.identifier)
		versions := w.history.rows[r.id]
		enqueued := versions[0].commit
		accepted, isAccepted := acceptedAt(versions)
		line := w.plan.line(it)
		touched := h.touches(it, versions) || enqueued.Before(heldUntil[line])
		if touched && line != "" {
			heldUntil[line] = accepted
		}

		waited := w.stopwatch.between(enqueued, accepted)
		afterFault := w.stopwatch.between(h.ended, accepted)
		taken := w.provider.receiver.timesTaken(r.identifier)
		switch {
		case !touched && waited > promptly:
			w.fail("item %d has waited %v, although the fault didn't touch it: %v are allowed", r.id, waited, promptly)
		case waited > promptly && afterFault > h.recovery:
			w.fail("item %d was still %s %v after the fault had ended: %v are allowed", r.id, stateBefore(versions, accepted), afterFault, h.recovery)
		case !isAccepted:
			w.fail("item %d is %s: %s", r.id, r.state, r.lastError)
		case taken == 0:
			w.fail("item %d is accepted, and the receiver never took it", r.id)
		case taken > 1 && !touched:
			w.fail("item %d came %d times, although the fault didn't touch it", r.id, taken)
		case h.attemptsMost > 0 && r.attempts > h.attemptsMost:
			w.fail("item %d has used %d attempts because of an outage", r.id, r.attempts)
		}

		mostAttempts = max(mostAttempts, r.attempts)
		if taken > 1 {
			repeats++
		}
		if !touched {
			untouched++
			longestUntouched = max(longestUntouched, waited)
		} else if waited > promptly || enqueued.Before(h.ended) {
			longestRecovery = max(longestRecovery, afterFault)
		}
	}
	if repeats > h.repeatsMost {
		w.fail("%d of %d items came more than once: %d are allowed", repeats, len(rows), h.repeatsMost)
	}
	if again := w.provider.Totals().BilledAgain; again != 0 {
		w.fail("%d items were billed again", again)
	}
	w.journal.note("time: the backlog was accepted %v after the fault, of %v; %d untouched items waited up to %v",
		longestRecovery, h.recovery, untouched, longestUntouched)
	w.journal.note("%d of %d items came again, and an item used up to %d attempts", repeats, len(rows), mostAttempts)
}

// acceptedAt returns when an item was accepted. If it wasn't, it is still waiting, and the time is now.
func acceptedAt(versions []*version) (at time.Time, accepted bool) {
	for _, v := range versions {
		if v.state == machine.Accepted {
			return v.commit, true
		}
	}
	return time.Now(), false
}

// stateBefore returns the state that an item had last before a time.
func stateBefore(versions []*version, at time.Time) (state machine.State) {
	for _, v := range versions {
		if v.commit.Before(at) {
			state = v.state
		}
	}
	return state
}

// stallMost is how long a backlog may stand still once all the faults of a seed's first part are over. The pauses of lanes
// and streams have doubled during the faults.
const stallMost = 10 * time.Second

// checkFlow fails if, after the last fault, all open items were due and none of them moved for too long.
func (w *world) checkFlow() {
	if w.faultsEnded.IsZero() || w.stepped { // a stepped clock can't be compared with the stopwatch
		return
	}
	var all []*version
	for _, versions := range w.history.rows {
		all = append(all, versions...)
	}
	slices.SortStableFunc(all, func(a, b *version) int { return cmp.Compare(a.lsn, b.lsn) })

	var longest time.Duration
	open := map[int64]*version{}
	moved := w.faultsEnded
	for _, v := range all {
		if v.exporter != "stripe" {
			continue
		}
		if len(open) > 0 && w.stopwatch.between(moved, v.commit) > longest {
			since, id := allDueSince(open)
			stood := w.stopwatch.between(later(moved, since), v.commit)
			if stood > stallMost {
				w.fail("item %d and %d others were due, and none moved for %v after the last fault: %v are allowed", id, len(open)-1, stood, stallMost)
			}
			longest = max(longest, stood)
		}
		moved = later(moved, v.commit)
		if v.state.Open() {
			open[v.id] = v
		} else {
			delete(open, v.id)
		}
	}
	w.journal.note("time: after the last fault, the backlog stood still for up to %v, of %v", longest, stallMost)
}

// allDueSince returns when the last of some open items became due, and its id.
func allDueSince(open map[int64]*version) (since time.Time, id int64) {
	for _, v := range open {
		due := v.next
		if v.state == machine.Leased {
			due = v.expires
		}
		if due.After(since) {
			since = due
			id = v.id
		}
	}
	return since, id
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
