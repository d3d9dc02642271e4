package due

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/due/queue"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// This file turns each change in the WAL into a wake, now or at a later time. Only the stream's goroutine tells of those.

// transaction is one that the stream reads.
//
// The times in the WAL are by the server's clock. Their distance from the commit counts from the transaction's arrival,
// so the clocks of the two hosts needn't agree.
type transaction struct {
	commit  time.Time // by the server's clock
	arrived time.Time // by this host's
}

// local returns a time of the server's clock by this host's.
func (t transaction) local(at time.Time) time.Time { return t.arrived.Add(at.Sub(t.commit)) }

// Streaming reports whether the stream announces changes. It is safe for concurrent use, like StreamedOnce.
func (ls *Lanes) Streaming() bool { return ls.streaming.Load() }

// StreamedOnce reports whether the stream has ever started.
func (ls *Lanes) StreamedOnce() bool { return ls.streamedOnce.Load() }

// StreamStarted ends the polling.
func (ls *Lanes) StreamStarted() {
	ls.streamedOnce.Store(true)
	for _, l := range ls.all {
		l.known.reset()
	}
	ls.streaming.Store(true)
	ls.Sweep(StreamStarts)
	ls.news.restart()
}

// StreamStopped makes the lookout poll.
func (ls *Lanes) StreamStopped() {
	ls.resetStarts()
	ls.streaming.Store(false)
	ls.sweepForBulks()
	ls.news.notify()
}

// Begin tells of the commit whose changes follow.
func (ls *Lanes) Begin(commit time.Time) {
	ls.transaction = transaction{commit: commit, arrived: time.Now()}
}

// Announce tells of a change of an item.
func (ls *Lanes) Announce(c *replication.Change) {
	l := ls.byName[c.Exporter] // nil for another relay's lane
	switch {
	case c.Kind == replication.Insert && l != nil:
		ls.news.announced(c.ID, ls.transaction.arrived)
		l.inserted(c, ls.transaction)
	case c.Kind == replication.Update && l != nil:
		l.updated(c, ls.transaction)
	case c.Kind == replication.Delete: // it names no lane
		for _, l := range ls.all {
			l.queue.Drop(c.ID)
			l.known.remove(c.ID)
		}
	case c.Kind == replication.Truncate:
		for _, l := range ls.all {
			l.queue.Reset()
			l.known.reset()
		}
		ls.news.restart()
	}
}

func (l *Lane) inserted(c *replication.Change, t transaction) {
	l.config.Events.Inserted()
	l.bookmark.hasNew.Store(true)
	if c.State != machine.Pending {
		l.notPending(c, t)
		return
	}
	l.config.Events.Woken("insert")
	l.wakeNew(Wake{ID: c.ID, Commit: t.commit, Inserted: true})
}

func (l *Lane) updated(c *replication.Change, t transaction) {
	l.queue.Changed(c.ID, c.From == machine.Leased && c.State == machine.Pending)
	if c.State != machine.Pending {
		l.notPending(c, t)
		return
	}
	if !c.From.Open() {
		// A wake could come before the requeue is visible, find the item still settled, and be dropped.
		l.Sweep(ChangedByPerson)
	}
	if c.NextAttemptAt.After(t.commit) {
		l.queue.WakeAt(c.ID, t.local(c.NextAttemptAt))
		return
	}
	l.config.Events.Woken("update")
	l.queue.Wake(Wake{ID: c.ID, Commit: t.commit})
}

// notPending follows an item that is leased or settled.
func (l *Lane) notPending(c *replication.Change, t transaction) {
	if c.State == machine.Leased {
		l.queue.WakeAt(c.ID, t.local(c.LeaseExpiresAt).Add(queue.LeaseSlack))
		return
	}
	l.queue.Drop(c.ID)
	if l.ordered() && c.From != machine.Leased {
		l.Sweep(ChangedByPerson) // the next item in its line may be due, and no settle wakes that
	}
}
