package admin

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/purpose"
	"github.com/weir-relay/weir/internal/core/health"
)

// This file has what the overview says instead of bills, where lanes only relay messages.

// underWay is how long an event may wait before the verdict mentions it.
const underWay = 10 * time.Second

// OnlyMessages reports whether nothing in the database is billed, or waits to be.
func (o *Overview) OnlyMessages() bool {
	return purpose.Lanes(o.types).OnlyMessages() && len(o.Usage) == 0
}

// messageLanes returns the names of the lanes that carry no usage.
func (f *Flow) messageLanes() (names []string) {
	for _, l := range f.Lanes {
		if l.OnlyMessages {
			names = append(names, l.Lane)
		}
	}
	return names
}

// delivered is the verdict on messages, of which none is known to be lost.
func (o *Overview) delivered() string {
	waits := func(l *Lane) bool { return l.WaitingSince() != nil }
	late := func(l *Lane) bool { return waits(l) && (l.Standstill() != "" || o.Age(*l.WaitingSince()) > underWay) }
	rowsLeft := func(p health.Problem) bool { return p.Kind() == "subscription" }
	switch {
	case o.BacklogErr != nil || o.QueueErr != nil:
		return "Whether all events are delivered isn't known."
	case o.Queue.Items > 0, slices.ContainsFunc(o.Needs, rowsLeft):
		return "Not all events are delivered."
	case o.PausedByPerson():
		return "A person has paused a lane."
	case slices.ContainsFunc(o.Lanes, late):
		return "Events are waiting to be delivered."
	case !o.Runs():
		return "Delivery has stopped."
	case slices.ContainsFunc(o.Lanes, waits):
		return "All events are delivered or on their way."
	}
	return "All events are delivered."
}
