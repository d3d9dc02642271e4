package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// Normally the oldest item is sent first. But if more items are due than can be sent at once, or if calls fail, one
// busy or failing key would hold up all others. The claimer then has package due sort the due items into a queue for
// each key, without claiming them, and claims from these queues round-robin.

// sortPage is the page size of a sweep that only sorts items by key. It is small, since newly committed items wait
// while a page is read. While nothing may be claimed anyway, a page has schedule.MaxClaim items.
const sortPage = 100

// needsRoundRobin reports whether the next claim, of up to n items, has to choose them round-robin by key.
func (c *claimer) needsRoundRobin(n int, now time.Time) bool {
	if c.due.Sorted() || c.flow.Troubled(now) || now.Before(c.flow.HeldUntil()) || c.mustClaimByID(now) {
		return true
	}
	return c.sender.keyed() && (c.sender.keys.busy() || c.due.Crowded(n, now))
}

// claimRoundRobin claims up to n items, round-robin by key. Items whose key has no room aren't claimed.
func (c *claimer) claimRoundRobin(ctx context.Context, store *machine.Store, n int) (claimed, error) {
	more, err := c.due.Sort(ctx, store, max(n, sortPage))
	if err != nil {
		return claimed{}, err
	}
	wakes := c.chooseRoundRobin(n)
	if len(wakes) == 0 {
		return claimed{more: more}, nil
	}
	return c.claimChosen(ctx, store, wakes)
}

// roomOfKeys returns a function that says how many items of a key one claim may take.
func (c *claimer) roomOfKeys() due.Room {
	usual := c.flow.Usual()
	allowed := c.flow.Allowance(time.Now())
	return func(key string) int {
		if room := c.sender.keys.room(key, usual); room > 0 {
			return min(room, allowed(key))
		}
		return 0
	}
}

// chooseRoundRobin returns up to n of the items that are sorted by key: round-robin, or the newest if the flow prefers
// those.
func (c *claimer) chooseRoundRobin(n int) []due.Wake {
	if c.flow.PrefersNewest(time.Now()) {
		return c.due.Newest(n, c.roomOfKeys())
	}
	return c.due.InTurn(n, c.roomOfKeys())
}

// claimChosen claims the items that chooseRoundRobin has returned.
func (c *claimer) claimChosen(ctx context.Context, store *machine.Store, wakes []due.Wake) (claimed, error) {
	got, err := c.claimWoken(ctx, store, wakes, nil)
	if err != nil || len(got.items) > 0 {
		c.due.TurnsClaimed()
		return got, err
	}
	return got, c.due.TurnsMissed(ctx, store, len(wakes), c.roomOfKeys())
}

// claimProbe claims the one item that may be sent while the breaker is open.
func (c *claimer) claimProbe(ctx context.Context, store *machine.Store) (claimed, error) {
	more, err := c.lookAhead(ctx, store)
	if err != nil {
		return claimed{}, err
	}
	if got, err := c.claimCanary(ctx, store); err != nil || len(got.items) > 0 {
		return got, err
	}
	wakes := c.due.Newest(1, c.sender.keys.spare)
	if len(wakes) == 0 {
		return claimed{more: more}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	return c.claimWoken(ctx, store, wakes, nil)
}

// looksAhead reports whether a lane that may claim nothing should sort due items by key meanwhile, because its calls
// fail or hang.
func (c *claimer) looksAhead(now time.Time) bool {
	if c.settler.full() {
		return false
	}
	return c.flow.Troubled(now) || c.sender.keyed() && now.Sub(c.flow.Succeeded()) > schedule.FirstPause
}

// lookAhead sorts due items by key while few or none may be claimed, so that the next claim can choose among all keys.
func (c *claimer) lookAhead(ctx context.Context, store *machine.Store) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	return c.due.Sort(ctx, store, schedule.MaxClaim)
}
