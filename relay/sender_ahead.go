package relay

import (
	"context"
	"time"
)

// This file lets a lane prefetch items. A fast receiver that takes one item in each call frees its slots a few at a
// time. If each claim only filled the free slots, a backlog would cost a commit for every few items, and the database's
// commit rate would limit throughput. So a claim may take up to schedule.Permit.Ahead more items. The claimer's
// goroutine then waits here for a slot for each of them.
//
// These items are handed back, without using an attempt, if a call fails or if they get no slot in time. If the relay
// is killed, they use an attempt, like the items in flight.

// slotWait is how long the items of one claim may wait for slots.
const slotWait = 250 * time.Millisecond

// aheadPause is how long nothing is claimed ahead after items have failed to get slots. Claimed items get their slots
// in the order of their ids, but while calls hang, items must be chosen round-robin by key instead.
const aheadPause = 30 * time.Second

// mayClaimAhead reports whether items may be claimed before slots are free for them. That is forbidden where a crash
// could then make an unsent item uncertain, or start the horizon of billable usage that was never sent.
func (s *sender) mayClaimAhead() bool {
	if time.Since(s.missedSlot.get()) < aheadPause {
		return false
	}
	return s.keyed() && !s.bills() && !s.limits.Once && s.store.Policy().MaxAttempts > 1
}

// awaitSlot waits until another call may begin. It gives up and returns false at until, if calls fail, or if ctx ends.
func (s *sender) awaitSlot(ctx context.Context, until time.Time) bool {
	for {
		now := time.Now()
		paused, _ := s.flow.Paused(now)
		if paused != "" || s.flow.Troubled(now) || !now.Before(until) || ctx.Err() != nil {
			s.missedSlot.set(now)
			return false
		}
		if _, calls := s.flow.Held(); calls < s.flow.Limit() {
			return true
		}
		await(ctx, until, nil, s.flow.Freed)
	}
}
