package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// While the lane's overflow is open, the claim itself chooses each item's route, so an item still takes one round trip to the
// database. Only items that can't overflow wait for the turns of their keys. Those turns alternate with the other claims.

// overflowing is what the claimer remembers from one such claim to the next.
type overflowing struct {
	meters        map[string]string // of the latest claim; nil if the overflow was closed
	turnsWentLast bool
	turnsWantMore bool // their latest claim has used all single calls
}

// overflowRoom returns how many items may be claimed for the stream, and whether claims should choose routes at all. A lane
// that probes sends nothing else.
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
	if c.settler.full() || c.settler.keepsTooMany() {
		return 0, true
	}
	return min(items, c.flow.Fit()), true
}

// claimOverflowing claims items for up to so many single calls, and up to spare items in all.
func (c *claimer) claimOverflowing(ctx context.Context, store *machine.Store, calls, spare int) (claimed, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	state := &c.overflowing
	meters := c.sender.overflow.stream.Meters()
	if c.due.Sorted() && (state.meters == nil || c.due.SortedFor(added(meters, state.meters))) { // those may overflow now
		c.due.Discard()
		c.due.Sweep(due.Overflows)
	}
	state.meters = meters
	if meters == nil {
		state.meters = map[string]string{}
	}

	turnsFirst := !state.turnsWentLast || spare == 0
	state.turnsWentLast = false
	if turnsFirst && calls > 0 && c.due.Sorted() {
		wakes := c.chooseInTurn(calls)
		state.turnsWantMore = len(wakes) == calls
		if len(wakes) > 0 {
			state.turnsWentLast = true
			return c.claimChosen(ctx, store, wakes)
		}
	}
	if spare == 0 {
		return claimed{}, nil
	}
	if state.turnsWantMore && c.due.Sorted() {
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
	case turnsFirst && !c.due.Sorted():
		return c.claimHandedOver(ctx, store, spare, overflow)
	}
	return claimed{more: !turnsFirst}, nil
}

// added returns the meters of the names that are new.
func added(now, before map[string]string) (meters []string) {
	for name, meter := range now {
		if before[name] != meter {
			meters = append(meters, meter)
		}
	}
	return meters
}
