package daemon

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/machine"
)

// usageLag measures how long raw usage is overdue before it is in an item, as a part of its lane's lag.
type usageLag struct {
	db machine.DB
	// counter is set before the relay runs, if one of its meters makes early items. Otherwise nothing is measured.
	counter *count.Counter

	mu     sync.Mutex
	lanes  []count.UsageLag
	readAt time.Time
	unread unreadLag
}

// addTo raises the lanes' lags to those of their usage. If that can't be read, the usage that waited before is taken to
// wait still. The counter meets the same error, and reports it.
func (u *usageLag) addTo(ctx context.Context, lags map[string]time.Duration) {
	if u.counter == nil {
		return
	}
	began := time.Now()
	countedAt := u.counter.Status().CountedAt
	lanes, err := count.ReadUsageLags(ctx, u.db, countedAt)
	u.mu.Lock()
	defer u.mu.Unlock()
	u.unread.note(cmp.Or(countedAt, began), err)
	u.unread.addTo(lags)
	if err == nil {
		u.lanes = lanes
		u.readAt = time.Now()
	}
	for _, l := range u.lanes {
		lags[l.Lane] = max(lags[l.Lane], time.Duration(l.Seconds*float64(time.Second))+time.Since(u.readAt))
	}
}
