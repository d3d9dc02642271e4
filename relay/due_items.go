package relay

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/due"
)

// This file joins a relay and its lanes to package due, which finds the items that they claim.

func newDueLanes(r *Relay) *due.Lanes {
	c := due.Config{
		DB:               r.config.Pool,
		Home:             r.home,
		Log:              r.log,
		PollInterval:     r.config.PollInterval,
		SweepInterval:    r.config.SweepInterval,
		CheckInterval:    r.checkEvery(),
		Databases:        r.config.ties().Databases,
		Servers:          r.config.ties().Servers,
		OnPoll:           r.config.ties().OnPoll,
		OnConnectionLost: r.takeover.ConnectionLost,
	}
	if stream := r.config.Replication; stream != nil {
		c.Slot = stream.Slot
		// A late stream also delays the news of inserts into the application's tables.
		if stream.OnInsert != nil {
			c.OnLateStream = func() { stream.OnInsert(0) }
		}
	}
	return due.New(c)
}

// addTo registers the lane with package due, and returns the due.Lane that finds its items.
func (l *lane) addTo(all *due.Lanes) *due.Lane {
	return all.Add(due.LaneConfig{
		Name:     l.name,
		Order:    l.order,
		Store:    l.store,
		Log:      l.log,
		Claimant: l.claimant,
		Refused:  l.refused.holds,
		CanSend:  l.canSend,
		Keyed:    l.sender.keyed(),
		KeyOf:    l.sender.keyOf,
		// Only for single messages. A billing lane keeps round-robin by customer, and a lane with batches keeps their
		// order.
		Messages: l.sender.keyed() && !l.sender.bills(),
		Events: due.Events{
			Inserted: func() { l.observers.emit(itemInserted{}) },
			Woken:    func(source string) { l.observers.emit(itemWoken(source)) },
			Missed:   func(items int) { l.observers.emit(wakesMissed(items)) },
			Behind:   l.settler.hurry,
			Swept:    func() { l.observers.emit(sweepEnded{}) },
		},
	})
}

// canSend reports whether the lane's circuit breaker is closed.
func (l *lane) canSend() bool {
	why, _ := l.flow.Paused(time.Now())
	return why == ""
}

// Enqueued tells a lane of items that this process has just committed, so that it needn't wait for the stream or a
// poll. It only saves time: the lane finds them anyway. It returns at once, and is safe for concurrent use.
func (r *Relay) Enqueued(lane string, ids []int64) {
	if l := r.laneNamed(lane); l != nil { // nil if only other relays have this lane
		l.due.Found(ids)
	}
}
