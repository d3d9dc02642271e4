package schedule

import (
	"time"

	"github.com/weir-relay/weir/relay/internal/due/queue"
)

// ProbeReach was the number of items that were claimed for one probe.
//
// Deprecated: a probe claims only one item.
const ProbeReach = 100

// Suspect reports whether an item's key has to wait.
//
// Deprecated: a relay chooses its probes itself.
func (f *Flow) Suspect(key, _ string, now time.Time) bool {
	r := f.known(subject{key: key})
	return now.Before(r.askedUntil) || now.Before(r.trialAt)
}

// Queue has the ids of a lane's items that are due, and timers for those that will be.
//
// Deprecated: a relay keeps its queues to itself.
type Queue = queue.Queue

// Wake is the id of an item that may be due.
//
// Deprecated: a relay keeps its queues to itself.
type Wake = queue.Wake

// QueueBound is how many ids that are due a relay keeps in a queue, and how many with timers.
//
// Deprecated: a relay keeps its queues to itself.
const QueueBound = queue.Bound

// LeaseSlack is the pause after the end of a lease before the item is claimed again.
//
// Deprecated: a relay keeps its queues to itself.
const LeaseSlack = queue.LeaseSlack

// NewQueue returns a queue for up to bound ids that are ready, and as many with timers.
//
// Deprecated: a relay keeps its queues to itself.
func NewQueue(bound int) *Queue { return queue.New(bound) }

// Unkeyed returns the name under which a tenant's items without a key take turns in a Queue.
//
// Deprecated: a relay keeps its queues to itself.
func Unkeyed(tenant string) string { return queue.Unkeyed(tenant) }

// IsUnkeyed reports whether name is from Unkeyed.
//
// Deprecated: a relay keeps its queues to itself.
func IsUnkeyed(name string) bool { return queue.IsUnkeyed(name) }
