package admin

import (
	"fmt"
	"math"
	"time"

	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
)

// A lane sends no more items a second than its concurrency, divided by the time of a call. That limit shows as a backlog
// in a lane whose calls all succeed.

const (
	// fullCalls is the share of its calls that a relay has in flight on average if they are what limits it.
	fullCalls = 0.8
	// spareCalls is how many times the calls for the new items are advised, so that the backlog shrinks.
	spareCalls = 1.25
)

// concurrencyInUse returns the concurrency of each relay if all their calls are in use, and nothing else holds the lane
// back. Otherwise it returns 0. A limit below the setting shows that the destination takes no more.
func (l *Lane) concurrencyInUse() (calls int) {
	if provider.Of(l.Settings.Type).SerialCalls || l.Sent == nil || *l.Sent == 0 {
		return 0
	}
	for _, relay := range l.Relays {
		r := relay.Report
		switch {
		case r == nil:
			return 0
		case r.StandsBy || relay.Aside != "":
			continue
		case r.Isolated > 0 || r.Window < r.Concurrency || r.Calls < fullCalls*float64(r.Window):
			return 0
		case r.Rate > 0 && r.Sent >= fullRate*r.Rate*float64(r.Batch):
			return 0
		}
		calls = max(calls, r.Window)
	}
	return calls
}

// adviseOnBusyCalls adds a higher concurrency to the delay of such a lane.
func (l *Lane) adviseOnBusyCalls(age time.Duration) {
	calls := l.concurrencyInUse()
	if age < busyCustomerAfter || l.AwaitsSums || calls == 0 {
		return
	}
	if l.Waiting != nil && float64(*l.Waiting) <= busyCustomerBacklog**l.Sent { // the oldest waits for a retry
		return
	}
	factor := max(2, spareCalls*deref(l.Committed) / *l.Sent)
	advice := fmt.Sprintf("The lane is at its limit of %d concurrent calls per relay, and sends %.0f items a second. "+
		"If the destination can take more calls at once, set `lanes.%s.%s.concurrency` to %.0f.",
		calls, *l.Sent, l.Lane, l.Settings.Type, math.Ceil(factor*float64(calls)))
	l.advise(advice, problem.Note, age)
}
