package relay

import (
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/replication"
)

// follower passes each replication message to the checkpoint's counter, and then to the lanes. Commit and Idle go only
// to the counter.
type follower struct {
	*checkpoint.Counter
	due *due.Lanes
}

// WrittenAt returns when the checkpoint was saved, which tells replication how old the WAL is from which it resumes.
func (f follower) WrittenAt() time.Time {
	saved, _ := f.Checkpoint()
	return saved.WrittenAt
}

func (f follower) Started()                     { f.Counter.Started(); f.due.StreamStarted() }
func (f follower) Stopped()                     { f.Counter.Stopped(); f.due.StreamStopped() }
func (f follower) Begin(commit time.Time)       { f.Counter.Begin(commit); f.due.Begin(commit) }
func (f follower) Change(c *replication.Change) { f.Counter.Change(c); f.due.Announce(c) }
