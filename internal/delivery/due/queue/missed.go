package queue

import (
	"time"

	"github.com/weir-relay/weir/machine"
)

// This file puts back the wakes whose items a claim has missed, as when a row isn't visible yet or is locked.

// Again takes the wakes from the stream that a claim has missed for the first time out of wakes, puts them back for the
// next claim, and returns their number. The log shows a commit a moment before others can see it, and by now that moment
// has most likely passed.
func (q *Queue) Again(wakes map[int64]Wake, now time.Time) (n int) {
	for id, w := range wakes {
		if !w.Commit.IsZero() && w.firstMiss.IsZero() {
			w.firstMiss = now
			q.wakeBefore(w, now)
			delete(wakes, id)
			n++
		}
	}
	return n
}

// Missed puts back the wakes of items that a claim has missed. found is the result of a later Store.Lookup. Missed
// returns how many of the items weren't visible, and how many were due.
func (q *Queue) Missed(wakes map[int64]Wake, found []machine.ItemStatus, now time.Time) (hidden, due int) {
	for _, s := range found {
		w := wakes[s.ID]
		delete(wakes, s.ID)
		switch {
		case !s.State.Open() || s.Behind:
		case s.State == machine.Leased && s.DueIn > 0 && q.hasReturned(s.ID): // its return isn't visible yet
			hidden++
			q.requeue(w, now)
		case s.DueIn > 0:
			q.wakeBefore(Wake{ID: s.ID}, now.Add(s.DueIn+LeaseSlack))
		default: // it was locked, or the store works in another history
			due++
			q.requeue(w, now)
		}
	}
	// The others aren't visible yet.
	for _, w := range wakes {
		q.requeue(w, now)
	}
	return hidden + len(wakes), due
}

// requeue puts back a wake that a claim has missed. The pause doubles each time.
func (q *Queue) requeue(w Wake, now time.Time) {
	if w.firstMiss.IsZero() {
		w.firstMiss = now
	}
	w.missBackoff = min(max(2*w.missBackoff, hiddenFirst), hiddenLongest)
	q.wakeBefore(w, now.Add(w.missBackoff))
}

// LookupBegan records that a query for the status of items begins. Until LookedUp, the queue remembers which items are
// settled, and doesn't put them back: the query's result is out of date for them.
func (q *Queue) LookupBegan() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.settledMeanwhile = make(map[int64]struct{})
}

// LookedUp records that the query's result is in the queue.
func (q *Queue) LookedUp() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.settledMeanwhile = nil
}
