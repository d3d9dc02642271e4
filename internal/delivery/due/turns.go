package due

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due/queue"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

// If more items are due than can be sent at once, or if calls fail, the oldest item isn't the one to send next. In place
// of Next, the claimer then calls Sort, which reads the keys of due items, and InTurn, which chooses among the keys.

// sortSpan limits the time for sorting due items by their keys before the next claim.
const sortSpan = 10 * time.Millisecond

// Room returns how many more items the lane may send for a key.
type Room func(key string) int

// turnOf returns the name under which an item takes turns: its key, or else its tenant.
func turnOf(key string, it *machine.Item) string {
	if key == "" {
		return queue.Unkeyed(it.TenantKey)
	}
	return key
}

// tenantOf returns the name under which all keys of an item's tenant share their turns, or "" if they don't.
func (l *Lane) tenantOf(it *machine.Item) string {
	if !l.config.Messages {
		return ""
	}
	return queue.Unkeyed(it.TenantKey)
}

// IsUnkeyed reports whether a key that Room gets stands for a tenant, or for its items without a key. Any number of
// those may be in flight together.
func IsUnkeyed(key string) bool { return queue.IsUnkeyed(key) }

// Sorted reports whether items wait for the turns of their keys. Next doesn't return those.
func (l *Lane) Sorted() bool { return l.queue.Waits() }

// Crowded reports whether more than n items may be due.
func (l *Lane) Crowded(n int, now time.Time) bool { return l.SweepDue(now) || l.queue.Crowded(n, now) }

// Sort lets woken items, and a sweep's page of up to so many, wait for the turns of their keys. The WAL doesn't have the
// keys, so Sort looks them up. more reports whether there may be more to sort.
func (l *Lane) Sort(ctx context.Context, store *machine.Store, page int) (more bool, err error) {
	sweepDue := l.SweepDue(time.Now())
	hadWakes := false
	for began := time.Now(); time.Since(began) < sortSpan; {
		wakes := l.queue.Take(schedule.MaxClaim, time.Now())
		if len(wakes) == 0 {
			break
		}
		hadWakes = true
		if err := l.sortWoken(ctx, store, wakes); err != nil {
			l.taker.lastSource = fromWakes
			return false, err
		}
	}
	l.taker.lastSource = l.nextSource(hadWakes, sweepDue)
	if l.taker.lastSource == fromWakes {
		return sweepDue || hadWakes, nil
	}
	return true, l.ReadPage(ctx, l.config.Claimant(), page, func(claimant machine.Claimer, after int64) (found int, last int64, err error) {
		err = store.DueAfter(ctx, claimant, after, page, func(it *machine.Item) {
			// Each poll finds a backlog again, and reading a key is expensive.
			if !l.queue.HasTurn(it.ID) && !l.config.Refused(it.ID) {
				l.queueForTurn(it, Wake{ID: it.ID, Swept: true})
			}
			found++
			last = it.ID
		})
		return found, last, err
	})
}

// sortWoken looks up the keys of woken items, and lets the items wait for the turns of their keys.
func (l *Lane) sortWoken(ctx context.Context, store *machine.Store, wakes []Wake) error {
	missing := make(map[int64]Wake, len(wakes))
	for _, w := range wakes {
		if !l.config.Refused(w.ID) {
			missing[w.ID] = w
		}
	}
	if err := l.ReadDue(ctx, store, missing, l.queueForTurn); err != nil {
		return err
	}
	return l.LookUp(ctx, missing, nil)
}

// queueForTurn lets a due item wait for the turn of its key.
func (l *Lane) queueForTurn(it *machine.Item, w Wake) {
	w.Enqueued = it.InsertedAt
	w.Tenant = l.tenantOf(it)
	w.Retry = l.config.Messages && !it.Untried
	l.queue.Turn(turnOf(l.config.KeyOf(it), it), w)
}

// InTurn returns up to n of the sorted items, so that each key has its turn.
func (l *Lane) InTurn(n int, room Room) []Wake { return l.queue.Choose(n, room) }

// Newest is InTurn, but prefers the items that have least in common with those that have failed.
func (l *Lane) Newest(n int, room Room) []Wake { return l.queue.ChooseNewest(n, room) }

// TurnsClaimed tells that a claim has got some of the items whose turn it was.
func (l *Lane) TurnsClaimed() { l.taker.missedTurns = 0 }

// TurnsMissed tells that a claim has got none of so many items whose turn it was. It sorts the next waiting ids again,
// which drops those that another relay has sent. Claims would find that out only for a few at a time, so a relay that has
// fallen behind would stay there, with new items last in line.
//
// It reads as many ids as were missed in a row: none after a single lost race, and then twice as many each time.
func (l *Lane) TurnsMissed(ctx context.Context, store *machine.Store, missed int, room Room) error {
	page := min(l.taker.missedTurns, schedule.MaxClaim)
	wakes := l.queue.Choose(page, func(key string) int {
		if room(key) > 0 {
			return page
		}
		return 0
	})
	l.taker.missedTurns += missed + len(wakes)
	return l.sortWoken(ctx, store, wakes)
}
