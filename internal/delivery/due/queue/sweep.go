package queue

import (
	"time"

	"github.com/weir-relay/weir/machine"
)

// A sweep reads the whole table page by page, in case a wake was lost. This file keeps its state in the queue.

// sweepAgain is the pause before the next pass if a running transaction may still hide rows.
const sweepAgain = time.Second

// SweepDue reports whether to read a page now. A new request doesn't wait until the next pass for an older one is due.
func (q *Queue) SweepDue(now time.Time) bool {
	pending, request := q.sweepPending(now)
	s := &q.sweep
	s.latest = request
	return s.cursor > 0 || q.short() || pending && (request != s.request || !now.Before(s.retryAt))
}

// SweepCursor returns the id after which the next page begins. If it is 0, a pass begins: call SweepBegan before
// reading the page.
func (q *Queue) SweepCursor() int64 { return q.sweep.cursor }

// SweepBegan begins a pass. xmin and next are those of machine.Store.SnapshotBounds, which was called after now:
// transactions from xmin up to next may still be running.
func (q *Queue) SweepBegan(xmin, next uint64, now time.Time) {
	s := &q.sweep
	if s.request != s.latest {
		s.request, s.asked, s.xidBarrier = s.latest, now, next
	}
	s.began = now
	s.complete = xmin >= s.xidBarrier
	q.mu.Lock()
	defer q.mu.Unlock()
	q.turns.sweepBegan()
}

// SweepFailed records that a page couldn't be read. The pass starts over.
func (q *Queue) SweepFailed() { q.sweep.cursor = 0 }

// Swept records the last id of a page, or 0 at the end of the table. complete reports that the pass has seen every row
// that the request is about: call SweepEnded next. lasted is the duration of the pass.
func (q *Queue) Swept(last int64, now time.Time) (complete bool, lasted time.Duration) {
	s := &q.sweep
	s.cursor = last
	if last > 0 {
		return false, 0
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.turns.sweepEnded()
	s.retryAt = time.Time{}
	if !s.complete {
		s.retryAt = now.Add(sweepAgain)
	}
	return s.complete, now.Sub(s.began)
}

// SweepEnded ends a sweep. next are the items that are due next, at most Bound: no wake will come for them. Those
// that are due already came during the sweep, or are locked.
func (q *Queue) SweepEnded(next []machine.ItemStatus, now time.Time) {
	soonest := make([]timer, len(next))
	for i, item := range next {
		w, in := Wake{ID: item.ID}, item.DueIn+LeaseSlack
		if item.DueIn <= 0 {
			w.missBackoff, in = hiddenFirst, hiddenFirst
		}
		soonest[i] = timer{Wake: w, when: now.Add(in)}
	}
	q.load(soonest, len(next) == Bound, q.sweep.asked)
	q.served(q.sweep.request)
}

// load sets the timers of the items that are due next, in the order of their times. cut says that there are more: a
// sweep at the last of these times finds them. load also removes ids that a claim had missed before the sweep was
// requested: the sweep would have found their rows, so these were deleted.
func (q *Queue) load(soonest []timer, cut bool, asked time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	gone := func(w *Wake) bool { return !w.firstMiss.IsZero() && w.firstMiss.Before(asked) }
	q.later.removeWhere(func(t *timer) bool { return gone(&t.Wake) })
	q.ready.removeWhere(gone)
	if cut {
		last := soonest[len(soonest)-1].when
		q.later.removeWhere(func(t *timer) bool { return t.when.After(last) })
		q.later.overflowing(last)
	}
	for _, t := range soonest {
		if _, waits := q.turns.has[t.ID]; !waits { // or its timer would cause a second claim
			q.setBy(t.Wake, t.when)
		}
	}
	q.Notify()
}

// sweepPending reports whether a sweep is requested at now, and the number of the latest request.
func (q *Queue) sweepPending(now time.Time) (pending bool, request uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.promote(now)
	return q.sweepRequested, q.sweepRequests
}

// served records that the sweep for this request is complete. A later request stays pending.
func (q *Queue) served(request uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.sweepRequests == request {
		q.sweepRequested = false
	}
}

// short reports whether a key has few ids left here, and more in the table.
func (q *Queue) short() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.turns.short
}
