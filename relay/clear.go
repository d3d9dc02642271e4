package relay

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// This file has a lane ask its provider about old items.

// clearsOld reports whether the lane asks the provider about old items.
func (l *lane) clearsOld() bool { return l.old != nil && l.old.sums != nil && !l.old.leaves }

// clearing clears old items whenever the lane finds some, and after first unless that is 0.
func (l *lane) clearing(first time.Duration) job.Job {
	var done reconcile.Cleared
	return job.Job{
		Name:  "old_items/" + l.name,
		First: cmp.Or(first, job.Never),
		Wake:  l.old.found,
		Pause: func() time.Duration { return cmp.Or(max(done.Again, 0), job.Never) },
		Run: func(ctx context.Context) (err error) {
			done.Again = 0
			if l.home.wait(ctx) == nil || !l.turn(ctx) {
				return job.ErrNotDue
			}
			done, err = l.clearOld(ctx)
			if err != nil || done.Cleared+done.Uncertain == 0 {
				wait(ctx, time.Second)
			}
			return job.Reported(err)
		},
	}
}

// awaitsSums returns a short time if an earlier process may have handed back old items, and otherwise zero.
func (l *lane) awaitsSums(ctx context.Context) time.Duration {
	if awaits, err := l.handedBack(ctx, l.store); awaits || err != nil {
		return time.Millisecond
	}
	return 0
}

// handedBack reports whether the lane has items in a store that wait for the provider's sums.
func (l *lane) handedBack(ctx context.Context, store *machine.Store) (bool, error) {
	all, err := store.OldItems(ctx)
	return slices.ContainsFunc(all, func(o machine.OldItems) bool { return o.Lane == l.name && o.Code == machine.CodeAwaitingSums }), err
}

// clearOld asks the provider about old items, for a few seconds.
func (l *lane) clearOld(ctx context.Context) (reconcile.Cleared, error) {
	store := l.home.current()
	if store == nil {
		return reconcile.Cleared{Again: time.Second}, nil
	}
	done, err := l.old.sums.Clear(ctx, store, machine.Age{Memory: l.old.memory, Absent: store.Home().Absent})
	if done.Cleared+done.Uncertain > 0 {
		l.queue.RequestSweep()
	}
	logCleared(l.log, done)
	l.noteClearing(ctx, &l.old.failure, err)
	return done, err
}

func logCleared(log *slog.Logger, done reconcile.Cleared) {
	if done.Cleared > 0 {
		log.Info("the provider doesn't have these old items; sending them", "items", done.Cleared)
	}
	if done.Uncertain > 0 {
		log.Error("old items are uncertain, since the provider's sums don't clear them", "items", done.Uncertain, "hint", "run weir doctor",
			"problem", "old")
	}
}

// noteClearing keeps in failure why old items wait.
func (l *lane) noteClearing(ctx context.Context, failure *atomic.Pointer[string], err error) {
	switch {
	case err == nil:
		if failure.Swap(nil) != nil {
			l.peers.hurry()
		}
	case ctx.Err() == nil:
		why := "has old items that wait for the provider's sums, which can't be read: " + l.redacted(err)
		if failure.Swap(&why) == nil {
			l.peers.hurry()
			l.log.Error("old items wait, since the provider's sums can't be read", "error", err, "retrying", true,
				"problem", "trouble.lane")
		}
	}
}

func (l *lane) redacted(err error) string {
	if l.redact == nil {
		return err.Error()
	}
	return l.redact(err.Error())
}
