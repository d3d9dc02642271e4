package relay

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/relay/internal/takeover"
	"github.com/weir-relay/weir/relay/schedule"
)

// This file joins a relay to package takeover, which frees the items of relays that have died.

func newLifeline(c Config) *takeover.Lifeline {
	directURL := ""
	if c.Replication != nil {
		directURL = c.Replication.URL
	}
	return takeover.NewLifeline(c.Pool, directURL, c.Logger)
}

func newTakeoverWatch(r *Relay) *takeover.Watch {
	return &takeover.Watch{
		DB:    r.config.Pool,
		Home:  r.home,
		Peers: r.peers,
		Log:   r.log,
		Busy:  func() bool { return slices.ContainsFunc(r.lanes, (*lane).hasItems) },
		Freed: func(lane string, ids []int64, delay time.Duration) {
			if l := r.waker.lanes[lane]; l != nil {
				l.wakeFreed(ids, delay)
			}
		},
	}
}

// hasItems reports whether the lane has claimed items, or knows of open ones.
func (l *lane) hasItems() bool {
	held, _ := l.flow.Held()
	ready, later, _ := l.queue.Depth()
	return held+ready+later > 0 || l.queue.Waits() || l.queue.paging.Load()
}

// takeoverDelay returns how long the lane's items wait after their leases were found to be lost. With "repeat: false"
// they become uncertain then, and the next in their lines are sent. So a call that may still be in flight gets the time
// to end first.
func (l *laneShared) takeoverDelay() time.Duration {
	if l.limits.Once {
		return l.limits.Timeout
	}
	return 0
}

// wakeFreed wakes items whose leases end after delay.
func (l *laneShared) wakeFreed(ids []int64, delay time.Duration) {
	due := time.Now().Add(delay + schedule.LeaseSlack)
	for _, id := range ids {
		l.queue.WakeAt(id, due)
	}
}
