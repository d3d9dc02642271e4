package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// While the lane's overflow is open (see overflow.go), the claim's statement chooses each item's route: a single call
// or the provider's stream. So an item still takes only one round trip to the database. Only items that can't use the
// stream are queued for round-robin among keys. Claims from those queues alternate with the other claims.

// overflowing is what the claimer remembers between claims that choose routes.
type overflowing struct {
	meters              map[string]string // those that could overflow at the latest claim; nil if it was closed
	roundRobinWentLast  bool
	roundRobinWantsMore bool // the latest round-robin claim used all free single calls
}

// overflowRoom returns how many items may be claimed for the stream, and whether claims should choose routes at all. A
// lane that is probing sends nothing besides the probe.
func (c *claimer) overflowRoom(room schedule.Permit, now time.Time) (items int, open bool) {
	items, open = c.sender.overflow.room()
	paused, _ := c.flow.Paused(now)
	if room.Probe || paused != "" && paused != schedule.RateLimited {
		open = false
	} else if !open && (room.Items == 0 || c.due.Sorted() || c.sender.keys.anyWaits()) {
		c.sender.overflow.want()
	}
	if !open {
		c.overflowing.meters = nil
		return 0, false
	}
	if c.settler.full() || c.settler.tooManyRefused() {
		return 0, true
	}
	return min(items, c.flow.Fit()), true
}

// claimOverflowing claims up to spare items, of which at most calls are for single calls.
func (c *claimer) claimOverflowing(ctx context.Context, store *machine.Store, calls, spare int) (claimed, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	state := &c.overflowing
	meters := c.sender.overflow.stream.Meters()
	// If queued items belong to a meter that may now overflow, drop the queues, and let a sweep find the items again.
	if c.due.Sorted() && (state.meters == nil || c.due.SortedFor(added(meters, state.meters))) {
		c.due.Discard()
		c.due.Sweep(due.Overflows)
	}
	state.meters = meters
	if meters == nil {
		state.meters = map[string]string{}
	}

	roundRobinFirst := !state.roundRobinWentLast || spare == 0
	state.roundRobinWentLast = false
	if roundRobinFirst && calls > 0 && c.due.Sorted() {
		wakes := c.chooseRoundRobin(calls)
		state.roundRobinWantsMore = len(wakes) == calls
		if len(wakes) > 0 {
			state.roundRobinWentLast = true
			return c.claimChosen(ctx, store, wakes)
		}
	}
	if spare == 0 {
		return claimed{}, nil
	}
	if state.roundRobinWantsMore && c.due.Sorted() {
		calls = 0
	}
	overflow := &machine.Overflow{Calls: calls, Busy: c.sender.keys.inFlight(), Meters: state.meters}
	work := c.due.Next(spare, time.Now())
	switch {
	case len(work.Wakes) > 0:
		return c.claimWoken(ctx, store, work.Wakes, overflow)
	case work.Page:
		got := claimed{more: true}
		err := c.due.OfferPage(ctx, store, spare, c.sender.overflow.stream.MayTake, func(wakes []due.Wake) (err error) {
			got, err = c.claimWoken(ctx, store, wakes, overflow)
			return err
		})
		return got, err
	case roundRobinFirst && !c.due.Sorted():
		return c.claimHandedOver(ctx, store, spare, overflow)
	}
	return claimed{more: !roundRobinFirst}, nil
}

// added returns the meters in now whose names were absent from before, or led to another meter there.
func added(now, before map[string]string) (meters []string) {
	for name, meter := range now {
		if before[name] != meter {
			meters = append(meters, meter)
		}
	}
	return meters
}
