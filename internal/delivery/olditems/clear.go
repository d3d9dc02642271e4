package olditems

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/machine"
)

// This file has a lane ask its provider about old items.

// clears reports whether the lane asks the provider about old items.
func (k *Keeper) clears() bool { return k != nil && k.sums != nil && !k.lane.Leaves }

// Run clears old items until ctx ends: those that the lane finds, and those of other databases.
func (k *Keeper) Run(ctx context.Context) {
	if !k.clears() {
		return
	}
	jobs := []job.Job{k.clearing(k.awaitsSums(ctx))}
	if k.others != nil {
		jobs = append(jobs, k.clearingOthers())
	}
	job.Run(ctx, k.lane.Log, jobs...)
}

// clearing clears old items whenever the lane finds some, and after first unless that is 0.
func (k *Keeper) clearing(first time.Duration) job.Job {
	var done sums.Cleared
	return job.Job{
		Name:  "old_items/" + k.lane.Name,
		First: cmp.Or(first, job.Never),
		Wake:  k.found,
		Pause: func() time.Duration { return cmp.Or(max(done.Again, 0), job.Never) },
		Run: func(ctx context.Context) (err error) {
			done.Again = 0
			if !k.awaitTurn(ctx) {
				return job.ErrNotDue
			}
			done, err = k.clear(ctx)
			if err != nil || done.Changed() == 0 {
				_ = wait.For(ctx, time.Second)
			}
			return job.Reported(err)
		},
	}
}

// awaitsSums returns a short time if an earlier process may have handed back old items, and otherwise zero.
func (k *Keeper) awaitsSums(ctx context.Context) time.Duration {
	if awaits, err := k.handedBack(ctx, k.lane.Store); awaits || err != nil {
		return time.Millisecond
	}
	return 0
}

// handedBack reports whether the lane has items in a store that wait for the provider's sums.
func (k *Keeper) handedBack(ctx context.Context, store *machine.Store) (bool, error) {
	all, err := store.OldItems(ctx)
	return slices.ContainsFunc(all, func(o machine.OldItems) bool { return o.Lane == k.lane.Name && o.Code == machine.CodeAwaitingSums }), err
}

// clear asks the provider about old items, for a few seconds.
func (k *Keeper) clear(ctx context.Context) (sums.Cleared, error) {
	store := k.lane.Home.Current()
	if store == nil {
		return sums.Cleared{Again: time.Second}, nil
	}
	done, err := k.sums.Clear(ctx, store, k.ageIn(store.Home()))
	if done.Changed() > 0 {
		k.lane.Sweep()
	}
	logCleared(k.lane.Log, done)
	k.noteClearing(ctx, &k.failure, err)
	return done, err
}

func logCleared(log *slog.Logger, done sums.Cleared) {
	if done.Cleared > 0 {
		log.Info("the provider doesn't have these old items; sending them", "items", done.Cleared)
	}
	if done.Credited > 0 {
		log.Info("the provider's sums have the amount of these items from before the failover; not sending them", "items", done.Credited)
	}
	if done.Uncertain > 0 {
		log.Error("old items are now uncertain, since the provider's sums don't rule out that they were already sent", "items",
			done.Uncertain, "hint", "run weir doctor",
			"problem", "old")
	}
}

// noteClearing keeps in failure why old items wait.
func (k *Keeper) noteClearing(ctx context.Context, failure *atomic.Pointer[string], err error) {
	switch {
	case err == nil:
		if failure.Swap(nil) != nil {
			k.lane.Peers.Hurry()
		}
	case ctx.Err() == nil:
		why := "has old items that wait for the provider's sums, which can't be read: " + k.redacted(err)
		if failure.Swap(&why) == nil {
			k.lane.Peers.Hurry()
			k.lane.Log.Error("old items wait, since the provider's sums can't be read", "error", err, "retrying", true,
				"problem", delivery.OldItemsWait.Code)
		}
	}
}

func (k *Keeper) redacted(err error) string {
	if k.lane.Redact == nil {
		return err.Error()
	}
	return k.lane.Redact(err.Error())
}
