package relay

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// maxSettleBatch is the largest number of items in one settle.
const maxSettleBatch = 1000

// settleEnough is the number of queued outcomes at which a settle begins without waiting for more.
const settleEnough = 64

// settleQueue has the outcomes that wait to be written. Those that arrive during a settle form the next one.
type settleQueue struct {
	added chan struct{} // signalled when outcomes are added, unless they may be delayed

	mu      sync.Mutex
	waiting []settlement
	taken   []settlement // the slice that take returned last, kept for reuse
	writing int          // outcomes that are being written
	since   time.Time    // when that began; zero if there are none
	urgent  bool         // an outcome isn't an acceptance, or blocks an item, or settleEnough are queued
	hurried time.Time    // until then, items are known to wait for their predecessors
	quiet   bool         // set from linger until take: only urgent outcomes wake the settler
}

// add adds outcomes. It never waits.
func (q *settleQueue) add(items []machine.Item, outcomes []exporter.Outcome) {
	q.mu.Lock()
	hurried := time.Now().Before(q.hurried)
	for i := range items {
		q.waiting = append(q.waiting, settlement{items[i], outcomes[i]})
		q.waiting[len(q.waiting)-1].item.Payload = nil
		if outcomes[i].Kind != exporter.Accepted || len(q.waiting) >= settleEnough || holdsLine(&items[i], hurried) {
			q.urgent = true
		}
	}
	quiet := q.quiet && !q.urgent
	q.mu.Unlock()
	if !quiet {
		q.signal()
	}
}

// holdsLine reports whether another item is likely to become due once this one is settled. That includes the last item
// of a run, since the run may have been cut off at its size limit.
func holdsLine(it *machine.Item, hurried bool) bool {
	inRun := it.Follows != 0
	return !it.Followed && (inRun || hurried)
}

// hurry marks the queued outcomes as urgent. Until the given time, new outcomes that may block another item are urgent
// too.
func (q *settleQueue) hurry(until time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.hurried = until
	if len(q.waiting) > 0 {
		q.urgent = true
		q.signal()
	}
}

func (q *settleQueue) signal() {
	select {
	case q.added <- struct{}{}:
	default:
	}
}

// linger reports whether the queued outcomes may be delayed, because none is urgent. From then until the next take,
// only urgent outcomes signal added. So the caller must call take before it waits for any other outcome.
func (q *settleQueue) linger() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.quiet = true
	return !q.urgent
}

// take removes and returns the outcomes to write next. It reuses the slice that it returned before.
func (q *settleQueue) take() []settlement {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := min(len(q.waiting), maxSettleBatch)
	clear(q.taken)
	q.taken = append(q.taken[:0], q.waiting[:n]...)
	q.waiting = slices.Delete(q.waiting, 0, n)
	q.writing, q.since = n, time.Time{}
	q.urgent = len(q.waiting) > 0
	q.quiet = false
	if n > 0 {
		q.since = time.Now()
	}
	return slices.Clip(q.taken)
}

// depth returns how many outcomes aren't written yet.
func (q *settleQueue) depth() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.waiting) + q.writing
}

// writingSince returns when the current settle began, or the zero time if there is none.
func (q *settleQueue) writingSince() time.Time {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.since
}
