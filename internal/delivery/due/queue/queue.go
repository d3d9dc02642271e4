package queue

import (
	"sync"
	"time"
)

// These are the pauses before another attempt to claim an item that a claim has missed. The first is hiddenFirst, and
// each further one twice as long, up to a limit.
const (
	hiddenFirst   = 250 * time.Microsecond
	hiddenLongest = time.Second
)

// LeaseSlack is the pause after the end of a lease before the item is claimed again, since the claim requires that the
// lease is over.
const LeaseSlack = 5 * time.Millisecond

// These are the limits of a queue.
const (
	Bound      = 8192    // ids that are ready, and as many with timers; more become a sweep
	turnsBound = 1 << 17 // ids that wait for the turn of their key
)

// sweep is the state of the search through the whole table. A pass reads it in pages, in the order of ids. Passes
// repeat until one is complete: until no transaction that was running at the time of the request can still hide rows.
// Their wakes may have been dropped in favour of this sweep. Only the lane's goroutine uses it.
type sweep struct {
	latest     uint64    // the queue's latest request
	request    uint64    // the request that it serves
	cursor     int64     // the last id of the last page; 0 between passes
	asked      time.Time // just before xidBarrier was read
	xidBarrier uint64    // transactions below it may hide rows that the request is about
	began      time.Time // when this pass began
	complete   bool      // none of these transactions was running when this pass began
	retryAt    time.Time // of the next pass, if the last one wasn't complete
}

// Queue has the ids of items that are due now, timers for those that will be, and a flag for a sweep of the whole
// table. The stream fills it, and the lane empties it. It is bounded: if ids don't fit, they become a sweep, so a large
// backlog needs no more memory.
//
// Invariant: an id that was added and not removed is in heads, ready, bulk, later or turns, or a sweep will find it:
// now, at its time, or when turns is short. Items behind others in their lines aren't here: WakeHead adds each when it
// is first, and a sweep makes up for a relay that was killed before it could.
type Queue struct {
	bound int // of heads, of ready and bulk together, and of the timers
	sweep sweep

	mu               sync.Mutex
	heads            list // first in their lines; taken before ready
	ready            list
	bulk             bulk
	later            timers
	turns            *turns             // due, and waiting for the turn of their key
	sweepRequested   bool               // a sweep of the whole table is pending
	sweepRequests    uint64             // the number of requests so far
	settledMeanwhile map[int64]struct{} // items that were settled during a lookup; nil if none is under way
	returned         map[int64]struct{} // items whose latest change in the log took them from leased to pending; at most bound
	nextTimer        time.Time          // when the lane checks the queue by itself
	Signal           chan struct{}      // has a token if there is something to do
}

// New returns a queue for up to bound ids that are ready, and as many with timers.
func New(bound int) *Queue {
	return &Queue{
		bound:    bound,
		heads:    newList(),
		ready:    newList(),
		bulk:     bulk{list: newList()},
		later:    newTimers(),
		turns:    newTurns(turnsBound),
		returned: map[int64]struct{}{},
		Signal:   make(chan struct{}, 1),
	}
}

// Wake adds an id that is due.
func (q *Queue) Wake(w Wake) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.later.remove(w.ID)
	if q.bulk.includes(w) {
		q.push(&q.bulk.list, w)
	} else {
		q.push(&q.ready, w)
	}
	q.Notify()
}

// Overtake removes the wakes of the inserts for which claimed returns true. An item that was woken again since stays.
func (q *Queue) Overtake(claimed func(id int64, commit time.Time) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, l := range []*list{&q.ready, &q.bulk.list} {
		l.removeWhere(func(w *Wake) bool { return claimed(w.ID, w.Commit) && l.has[w.ID] })
	}
}

// WakeHead adds an id that is now first in its line. It goes before the many that wait behind it.
func (q *Queue) WakeHead(id int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.later.remove(id)
	q.push(&q.heads, Wake{ID: id})
	q.Notify()
}

// push adds w to l, unless l has its id. If there is no room, a sweep takes the place of the bulk's latest wake, or else
// of w. mu must be held.
func (q *Queue) push(l *list, w Wake) {
	if l.contains(w.ID) {
		l.has[w.ID] = false
		return
	}
	l.push(w)
	switch {
	case q.heads.len() > q.bound:
		q.heads.dropLast()
	case q.ready.len()+q.bulk.len() <= q.bound:
		return
	case q.bulk.len() > 0:
		q.bulk.dropLast()
	default:
		q.ready.dropLast()
	}
	q.requestSweepLocked()
}

// WakeAt adds an id that will be due at when, by this process's clock. It replaces an earlier timer, since the log is
// more recent.
func (q *Queue) WakeAt(id int64, when time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.set(Wake{ID: id}, when)
	q.notifyBefore(when)
}

// wakeBefore adds an id that will be due at when according to a query. The log may have been ahead of the query, so
// wakeBefore never postpones an existing timer.
func (q *Queue) wakeBefore(w Wake, when time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.setBy(w, when)
	q.notifyBefore(when)
}

// setBy is wakeBefore without a signal. mu must be held.
func (q *Queue) setBy(w Wake, when time.Time) {
	if _, ok := q.settledMeanwhile[w.ID]; ok {
		return
	}
	if known := q.later.at[w.ID]; known == nil || when.Before(known.when) {
		q.set(w, when)
	}
}

// set sets the timer of an id. mu must be held.
func (q *Queue) set(w Wake, when time.Time) {
	if q.later.len() >= q.bound && q.later.at[w.ID] == nil {
		// A sweep at that time finds the item, and then loads the next timers.
		q.later.overflowing(when)
		return
	}
	q.later.set(w, when)
}

// Drop removes the timer of an item that was settled or deleted. A wake that is ready stays, since a useless claim is
// harmless.
func (q *Queue) Drop(id int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.later.remove(id)
	if q.settledMeanwhile != nil && len(q.settledMeanwhile) < q.bound {
		q.settledMeanwhile[id] = struct{}{}
	}
}

// Changed records that the log has shown an update of an item. returned reports that it went from leased to pending. The
// table may show the lease for a little longer, which Missed must not believe.
func (q *Queue) Changed(id int64, returned bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !returned {
		delete(q.returned, id)
		return
	}
	if len(q.returned) >= q.bound {
		clear(q.returned) // the earlier ones are most likely visible by now
	}
	q.returned[id] = struct{}{}
}

// hasReturned reports whether the item's latest change in the log took it from leased to pending.
func (q *Queue) hasReturned(id int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, ok := q.returned[id]
	return ok
}

// Reset removes everything, since the table was emptied.
func (q *Queue) Reset() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.heads, q.ready, q.later, q.turns = newList(), newList(), newTimers(), newTurns(turnsBound)
	q.bulk = bulk{list: newList()}
}

// Discard removes everything, and ends the sweep. It reports whether there was anything.
func (q *Queue) Discard() bool {
	q.sweep.cursor = 0
	q.sweep.retryAt = time.Time{}
	q.mu.Lock()
	had := q.sweepRequested || q.heads.len()+q.ready.len()+q.bulk.len()+q.turns.len()+q.later.len() > 0
	q.sweepRequested = false
	q.mu.Unlock()
	q.Reset()
	return had
}

// RequestSweep requests a sweep of the whole table.
func (q *Queue) RequestSweep() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.requestSweepLocked()
	q.Notify()
}

// requestSweepLocked is RequestSweep without a signal. mu must be held.
func (q *Queue) requestSweepLocked() {
	q.sweepRequested = true
	q.sweepRequests++
}

// Notify signals the lane that there is something to do.
func (q *Queue) Notify() {
	select {
	case q.Signal <- struct{}{}:
	default:
	}
}

// notifyBefore signals the lane if it would check the queue only after when. Most timers belong to leases, which end
// much later, and a signal for each of them would disturb the lane during every call. mu must be held.
func (q *Queue) notifyBefore(when time.Time) {
	if when.Before(q.nextTimer) {
		q.Notify()
	}
}

// Take removes and returns up to n wakes that are due: heads first, then the oldest, but see bulk. An id may come twice.
func (q *Queue) Take(n int, now time.Time) []Wake {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.promote(now)
	wakes := q.heads.pop(n)
	if q.bulk.goesFirst(&q.ready) {
		wakes = append(wakes, q.bulk.pop(n-len(wakes))...)
	}
	wakes = append(wakes, q.ready.pop(n-len(wakes))...)
	return append(wakes, q.bulk.pop(n-len(wakes))...)
}

// promote moves ids that have become due to ready. mu must be held.
func (q *Queue) promote(now time.Time) {
	for {
		t, ok := q.later.due(now)
		if !ok {
			break
		}
		q.push(&q.ready, t.Wake)
	}
	if q.later.overflowDue(now) {
		q.requestSweepLocked()
	}
}

// checkAnyway is the longest time for which a lane waits for a signal.
const checkAnyway = time.Minute

// Next returns when the lane has to check the queue without a signal: when the earliest timer fires or the sweep
// continues, and at most checkAnyway from now, since not every timer comes with a signal.
func (q *Queue) Next(now time.Time) time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.nextTimer = now.Add(checkAnyway)
	if first := q.later.next(); !first.IsZero() && first.Before(q.nextTimer) {
		q.nextTimer = first
	}
	if again := q.sweep.retryAt; !again.IsZero() && again.Before(q.nextTimer) {
		return again
	}
	return q.nextTimer
}

// Knows reports whether id is in the queue, ready or with a timer, and whether a sweep is pending, which finds every
// item.
func (q *Queue) Knows(id int64) (known, sweeping bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.heads.contains(id) || q.ready.contains(id) || q.bulk.contains(id) || q.later.at[id] != nil, q.sweepRequested
}

// Depth returns how many ids are ready, how many have timers, and whether a sweep is pending.
func (q *Queue) Depth() (ready, later int, sweeping bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.heads.len() + q.ready.len() + q.bulk.len() + q.turns.len(), q.later.len(), q.sweepRequested
}

// TimerBefore reports whether the timer of an id fires before a time.
func (q *Queue) TimerBefore(when time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.later.len() > 0 && q.later.next().Before(when)
}

// Crowded reports whether more than n ids are due at now.
func (q *Queue) Crowded(n int, now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.promote(now)
	return q.turns.len() > 0 || q.heads.len()+q.ready.len()+q.bulk.len() > n
}

// Turn adds w to those that wait for the turn of their key.
func (q *Queue) Turn(key string, w Wake) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.turns.add(key, w)
}

// HasTurn reports whether id waits for the turn of its key.
func (q *Queue) HasTurn(id int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, ok := q.turns.has[id]
	return ok
}

// Choose removes and returns up to n wakes whose turn it is, and of each key no more than room returns.
func (q *Queue) Choose(n int, room func(key string) int) []Wake {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.turns.take(n, room)
}

// ChooseNewest is Choose, but prefers the items that have least in common with those that have failed.
func (q *Queue) ChooseNewest(n int, room func(key string) int) []Wake {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.turns.choose(n, true, room)
}

// Tried records how a call for key has ended, which decides about the next turn of the key and of its Wake.Tenant.
func (q *Queue) Tried(tenant, key string, failed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.turns.record(tenant, key, q.turns.keys[key], failed)
}

// Waits reports whether any id waits for the turn of its key.
func (q *Queue) Waits() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.turns.len() > 0
}

// WaitsFor is Waits for the keys that match.
func (q *Queue) WaitsFor(matches func(key string) bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key := range q.turns.keys {
		if matches(key) {
			return true
		}
	}
	return false
}
