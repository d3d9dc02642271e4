package relay

import (
	"context"
	"time"
)

// A quick receiver that takes one item in each call frees its slots a few at a time. If each claim only filled those, a
// backlog would cost a commit for every few items, and couldn't flow faster than the database commits. So a claim may
// take schedule.Permit.Ahead items more. The claimer's goroutine then waits here for a slot for each of them.
//
// Items go back without using an attempt if a call fails, or if they get no slot in time. If the relay is killed, they use
// an attempt like the items in flight.

// slotWait is how long the items of one claim may wait for slots.
const slotWait = 250 * time.Millisecond

// aheadPause is how long nothing is claimed ahead after items have got no slots. Claimed items get their slots in the
// order of their ids, but while calls hang, the queue must choose whose turn it is.
const aheadPause = 30 * time.Second

// mayClaimAhead reports whether claimed items may wait for slots. They may not if a crash could then make an item
// uncertain that was never sent, or begin the horizon of usage.
func (s *sender) mayClaimAhead() bool {
	if time.Since(s.missedSlot.get()) < aheadPause {
		return false
	}
	return s.keyed() && !s.bills() && !s.limits.Once && s.store.Policy().MaxAttempts > 1
}

// awaitSlot waits until another call may begin, and reports whether that was before until, and before any failure.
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
