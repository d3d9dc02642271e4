package relay

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/sieve"
	"github.com/weir-relay/weir/relay/schedule"
)

// This file tells when the rows of a claim or a settle belong in a sieve.

// hangsAfter is how long a claim or settle may take before the lane assumes that one of its rows hangs.
const hangsAfter = 3 * time.Second

// promptly runs a claim or a settle, and ends it if it hangs. It takes no transaction unless the lane is wary, since
// that costs round trips.
func (l *lane) promptly(ctx context.Context, store *machine.Store, wary bool, do func(context.Context, *machine.Store) error) error {
	if wary {
		return store.Try(ctx, machine.Patience{Statement: sieve.WaryTimeout, Lock: sieve.LockTimeout}, func(s *machine.Store) error { return do(ctx, s) })
	}
	watching, stop := context.WithCancel(ctx)
	defer stop()
	timer := time.AfterFunc(hangsAfter, func() {
		defer crash.End()
		for ; watching.Err() == nil; wait(watching, time.Second) {
			if err := store.CancelMarked(watching, l.mark, hangsAfter-time.Second); err != nil {
				l.log.Debug("a statement that hangs was not cancelled", "error", err)
			}
		}
	})
	defer timer.Stop()
	return do(ctx, store.Marked(l.mark))
}

// sifted reports whether an item is in one of the lane's sieves.
func (l *lane) sifted(id int64) bool { return l.unclaimed.Holds(id) || l.unwritten.Holds(id) }

// sifting reports whether claims have to name their items, so as to leave out those in the sieves.
func (l *lane) sifting(now time.Time) bool {
	unclaimed, _ := l.unclaimed.Size()
	unwritten, _ := l.unwritten.Size()
	return unclaimed+unwritten > 0 || now.Sub(l.sweepFailed) < sieve.WaryFor
}

// rowsFault reports whether a claim that has failed works for no rows.
func (l *lane) rowsFault(ctx context.Context, store *machine.Store) bool {
	if ctx.Err() != nil {
		l.sweepFailed = time.Now() // perhaps a row hangs, and the statement couldn't be cancelled
		l.unclaimed.Beware(l.sweepFailed)
		return false
	}
	_, err := store.Claim(ctx, l.claimer(), []int64{})
	return err == nil
}

// skippedFor is how long claims may skip an item that is due before it goes into the sieve.
const skippedFor = time.Second

// siftSkipped moves the items that claims keep skipping from missing to the sieve. found has their status.
func (l *lane) siftSkipped(missing map[int64]schedule.Wake, found []machine.ItemStatus, now time.Time) []machine.ItemStatus {
	if l.skipped == nil || len(l.skipped) > 2*schedule.QueueBound {
		l.skipped = map[int64]time.Time{}
	}
	var wakes []schedule.Wake
	found = slices.DeleteFunc(found, func(s machine.ItemStatus) bool {
		first, known := l.skipped[s.ID]
		switch {
		case !s.State.Open() || s.Behind || s.DueIn > 0:
		case !known:
			l.skipped[s.ID] = now
		case now.Sub(first) >= skippedFor:
			wakes = append(wakes, missing[s.ID])
			delete(missing, s.ID)
			delete(l.skipped, s.ID)
			return true
		}
		return false
	})
	l.unclaimed.Add(wakes, now)
	return found
}
