package relay

import (
	"slices"

	"github.com/weir-relay/weir/relay/schedule"
)

// mostWakes is the largest transaction whose items get a wake each. Those of a larger one are sent in turns with
// other new items.
const mostWakes = 100

// Enqueued tells a lane of items that this process has just committed, so that it needn't wait for the stream or a
// poll. It only saves time: the lane finds them anyway. It returns at once, and is safe for concurrent use.
func (r *Relay) Enqueued(lane string, ids []int64) {
	l := r.waker.lanes[lane]
	if l == nil {
		return // another relay's lane
	}
	for _, id := range ids {
		l.queue.lowerFloor(id)
	}
	if len(ids) > mostWakes {
		l.queue.foundBulk()
		return
	}
	streaming := l.queue.streaming.Load()
	if streaming {
		// The stream is often quicker than the commit's reply, and a second wake would cost a claim that finds nothing.
		announced := r.waker.news.highest.Load()
		ids = slices.DeleteFunc(slices.Clone(ids), func(id int64) bool { return id <= announced })
	}
	r.waker.news.found(ids, streaming)
	for _, id := range ids {
		l.queue.Wake(schedule.Wake{ID: id, Swept: true})
	}
}
