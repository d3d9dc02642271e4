package olditems

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// oldPatience is the longest time for which Drain and Pass wait until the provider can be asked again.
const oldPatience = 5 * time.Second

// ClearShared clears the old items whose hours have younger ones too, before a drain sends those. Otherwise the old ones
// would wait for reconcile.grace, and so for the next drain. ClearNow meets whatever fails here again, and reports it.
func (k *Keeper) ClearShared(ctx context.Context) {
	if !k.clears() {
		return
	}
	store := k.lane.Home.Current()
	if store == nil {
		return
	}
	if why, _ := k.lane.Peers.Holds(k.lane.Name); why != "" {
		return
	}
	age := k.ageIn(store.Home())
	if found, err := store.MayHaveOld(ctx, k.lane.Name, age); !found || err != nil {
		return
	}
	for ctx.Err() == nil {
		done, err := k.sums.ClearShared(ctx, store, age)
		logCleared(k.lane.Log, done)
		if err != nil || done.Changed() == 0 {
			return
		}
	}
}

// ClearNow clears the old items that can be cleared now, for a lane without its jobs. It returns how many it changed.
func (k *Keeper) ClearNow(ctx context.Context) (changed int, err error) {
	if !k.clears() {
		return 0, nil
	}
	if o := k.others; o != nil && time.Since(o.looked) >= o.every {
		for again := k.clearOthers(ctx); again <= oldPatience && o.waiting() && ctx.Err() == nil; again = k.clearOthers(ctx) {
			_ = wait.For(ctx, again)
		}
	}
	select {
	case <-k.found:
	default:
		if k.awaitsSums(ctx) == 0 {
			return 0, nil
		}
	}
	for {
		done, err := k.clear(ctx)
		changed += done.Changed()
		switch {
		case err != nil:
			return changed, fmt.Errorf("old items wait for the next run: %w", err)
		case done.Again == 0 || done.Again > oldPatience:
			return changed, nil
		}
		_ = wait.For(ctx, done.Again)
	}
}
