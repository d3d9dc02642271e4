package relay

import (
	"context"
	"fmt"
	"time"
)

// oldPatience is the longest time for which Drain and Pass wait until the provider can be asked again.
const oldPatience = 5 * time.Second

// clearOldNow clears the old items that can be cleared now, for a lane without watchOld. It returns how many it changed.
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
