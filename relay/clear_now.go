package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/machine"
)

// oldPatience is the longest time for which Drain and Pass wait until the provider can be asked again.
const oldPatience = 5 * time.Second

// clearSharedNow clears the old items whose hours have younger ones too, before a drain sends those. Otherwise the old ones
// would wait for reconcile.grace, and so for the next drain. clearOldNow meets whatever fails here again, and reports it.
func (l *lane) clearSharedNow(ctx context.Context) {
	store := l.home.current()
	if !l.clearsOld() || store == nil {
		return
	}
	if why, _ := l.peers.holds(l.name); why != "" {
		return
	}
	age := machine.Age{Memory: l.old.memory, Absent: store.Home().Absent}
	if found, err := store.MayHaveOld(ctx, l.name, age); !found || err != nil {
		return
	}
	for ctx.Err() == nil {
		done, err := l.old.sums.ClearShared(ctx, store, age)
		logCleared(l.log, done)
		if err != nil || done.Cleared+done.Uncertain == 0 {
			return
		}
	}
}

// clearOldNow clears the old items that can be cleared now, for a lane without its jobs. It returns how many it changed.
func (l *lane) clearOldNow(ctx context.Context) (changed int, err error) {
	if !l.clearsOld() {
		return 0, nil
	}
	if o := l.old.others; o != nil && time.Since(o.looked) >= o.config.Interval {
		for again := l.clearOthers(ctx); again <= oldPatience && o.waiting() && ctx.Err() == nil; again = l.clearOthers(ctx) {
			wait(ctx, again)
		}
	}
	select {
	case <-l.old.found:
	default:
		if l.awaitsSums(ctx) == 0 {
			return 0, nil
		}
	}
	for {
		done, err := l.clearOld(ctx)
		changed += done.Cleared + done.Uncertain
		switch {
		case err != nil:
			return changed, fmt.Errorf("old items wait for the next run: %w", err)
		case done.Again == 0 || done.Again > oldPatience:
			return changed, nil
		}
		wait(ctx, done.Again)
	}
}
