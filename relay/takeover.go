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

// leaseMargin is how much longer than this relay's leases another relay's leases are assumed to be, at most.
const leaseMargin = 10 * time.Minute

// hasItems reports whether the lane has claimed items, or knows of items that are due or that another relay may have
// leased. It ignores timers that fire after any lease would have ended: those are for retries, which a dead relay can't
// delay.
func (l *lane) hasItems() bool {
	held, _ := l.flow.Held()
	leasesEnd := time.Now().Add(l.store.Policy().Lease + leaseMargin)
	return held > 0 || l.election.Watches() || l.due.DueBefore(leasesEnd) || l.due.State().Paging
}

// takeoverDelay returns how long the lane's items wait after their leases were found to be lost. With "repeat: false",
// such an item becomes uncertain when it is claimed again, and its successor is sent. The delay lets a call that may
// still be in flight end first.
func (l *laneShared) takeoverDelay() time.Duration {
	if l.limits.Once {
		return l.limits.Timeout
	}
	return 0
}
