package relay

import (
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/replication"
)

// follower passes everything from the stream on to the counter, and then to the lanes. Only the counter needs Commit
// and Idle.
type follower struct {
	*checkpoint.Counter
	due *due.Lanes
}

// WrittenAt tells the stream how old the log is from which it resumes.
func (f follower) WrittenAt() time.Time {
	saved, _ := f.Checkpoint()
	return saved.WrittenAt
}

func (f follower) Started()                     { f.Counter.Started(); f.due.StreamStarted() }
func (f follower) Stopped()                     { f.Counter.Stopped(); f.due.StreamStopped() }
func (f follower) Begin(commit time.Time)       { f.Counter.Begin(commit); f.due.Begin(commit) }
func (f follower) Change(c *replication.Change) { f.Counter.Change(c); f.due.Announce(c) }
