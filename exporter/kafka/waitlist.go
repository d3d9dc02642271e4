package kafka

import (
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

const (
	shortestWait = 500 * time.Millisecond
	longestWait  = 30 * time.Second
	waitPerItem  = time.Millisecond
	// outageGap is the time without a waiting item after which the next one belongs to a new outage.
	outageGap = 2 * time.Second
)

// waitlist says when the items return that wait for a partition or the cluster.
//
// They should return soon, so that they leave soon after the outage. But each return is a claim and a settle, and a long
// outage collects many items. So they return at a thousand a second, and the lane has time for the other partitions. No item
// waits for longer than half of the outage so far, or than longestWait.
type waitlist struct {
	mu    sync.Mutex
	began time.Time // of the outage
	end   time.Time // when the items on the list would all have returned, without shortestWait
}

// postpone sets the delay of the outcomes that wait. An attempt that counts keeps the policy's backoff.
func (w *waitlist) postpone(outcomes []exporter.Outcome, now time.Time) {
	var waiting []*exporter.Outcome
	returning := 0 // with the items behind those in their runs
	for i := range outcomes {
		o := &outcomes[i]
		if o.Kind != exporter.Retry || o.Cost == machine.Counted {
			continue
		}
		returning++
		if o.Health == exporter.Busy || o.Health == exporter.Unreachable {
			waiting = append(waiting, o)
		}
	}
	if len(waiting) == 0 {
		return
	}
	delay := w.join(returning, now)
	for _, o := range waiting {
		o.After = delay
	}
}

// join adds items to the list, and returns their delay.
func (w *waitlist) join(items int, now time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if now.Sub(w.end) > outageGap {
		w.began = now
	}
	delay := max(w.end.Sub(now), 0) + time.Duration(items)*waitPerItem
	delay = min(delay, now.Sub(w.began)/2, longestWait)
	w.end = now.Add(delay)
	return max(delay, shortestWait)
}
