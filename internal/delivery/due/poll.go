package due

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/due/arrivals"
)

// poll wakes the lanes for their new items, and has those sweep that have older ones. If it can't tell, all sweep, and
// report what fails.
//
// After a failover, claims find nothing until the new history is checked. A stream always notices that it has ended, but
// a relay that polls may meet no broken connection. So a poll has the history checked if it finds another server, or
// a shorter WAL.
func (o *lookout) poll(ctx context.Context) {
	config := &o.lanes.config
	polled, err := o.raiseStarts(ctx)
	if err == nil {
		o.share(polled)
	}
	if err != nil || polled.Server != o.latest.Server || polled.Position < o.latest.Position {
		config.Home.Suspect()
	}
	if err != nil && !pgerr.Refused(err) {
		config.OnConnectionLost()
	}
	o.latest = polled
	for more := polled.Unread; more && err == nil; {
		more, err = o.wake(ctx)
	}
	if err != nil || polled.Reopened {
		o.lanes.Sweep(Reopened)
		return
	}
	for i, l := range o.lanes.all {
		if polled.Older[i] {
			l.Sweep(OlderItem)
		}
	}
}

// raiseStarts polls, and moves each lane's start up to its first open item.
func (o *lookout) raiseStarts(ctx context.Context) (arrivals.Polled, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	starts := make([]int64, len(o.lanes.all))
	for i, l := range o.lanes.all {
		starts[i] = l.start.get()
	}
	polled, err := o.finder.Poll(ctx, starts)
	for i, first := range polled.Floors {
		o.lanes.all[i].start.raise(starts[i], first)
	}
	return polled, err
}

// share passes on what else a poll has found, so that a relay without the stream asks only this one question while
// nothing happens.
func (o *lookout) share(polled arrivals.Polled) {
	config := &o.lanes.config
	if o.stream != nil && config.PollInterval <= time.Second { // rarer polls would delay a takeover
		o.stream.SawSlot(polled.SlotInUse)
	}
	for _, l := range o.lanes.all { // other relays may have settled the new items already
		l.countPassed(max(0, polled.Highest-o.latest.Highest))
	}
	if config.OnPoll != nil {
		config.OnPoll(polled.Position)
	}
}
