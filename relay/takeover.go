package relay

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/takeover"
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
			if l := r.laneNamed(lane); l != nil {
				l.due.Expect(ids, delay)
			}
		},
	}
}

// leaseMargin is how much longer than this relay's lease that of another relay may be.
const leaseMargin = 10 * time.Minute

// hasItems reports whether the lane has claimed items, or knows of some that are due or may be leased. A timer that fires
// later than any lease ends is that of a retry, which no dead relay delays.
func (l *lane) hasItems() bool {
	held, _ := l.flow.Held()
	leasesEnd := time.Now().Add(l.store.Policy().Lease + leaseMargin)
	return held > 0 || l.turn.Watches() || l.due.DueBefore(leasesEnd) || l.due.State().Paging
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
