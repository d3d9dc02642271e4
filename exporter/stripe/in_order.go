package stripe

import (
	"context"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/machine"
)

// Stripe's timestamps are whole seconds, and of two events in one second, a meter with the formula last bills the one
// that arrives later. So a retry must not be overtaken.

// InOrder returns an Exporter that sends a customer's events for a meter with the formula last in the order of their
// enqueueing in db. Other events don't wait.
func (e *Exporter) InOrder(db machine.DB) *Exporter {
	ordered := *e
	ordered.order = &levelOrder{db: db, accepted: map[levelKey]int64{}}
	ordered.stream = newStream(&ordered)
	return &ordered
}

// levelOrder is safe for concurrent use.
type levelOrder struct {
	db machine.DB

	mu sync.Mutex
	// accepted has the item that Stripe took last. Its outcome may not be saved yet when the next one has its turn.
	accepted map[levelKey]int64
}

type levelKey struct{ customer, meter string }

// keepsOrder reports whether the event must not overtake another. While the formulas are unknown, a single call must not.
func (e *Exporter) keepsOrder(item *machine.Item, ev *payload.Event) bool {
	if e.order == nil || ev.Window || ev.Cancel != nil { // each level of raw usage is dated after the one before
		return false
	}
	last, known := e.account.BillsLast(ev.Meter)
	return last || !known && !e.streams(item)
}

// admitInOrder returns an outcome if the event has to wait for an earlier one.
func (e *Exporter) admitInOrder(ctx context.Context, item *machine.Item, ev *payload.Event) *exporter.Outcome {
	if !e.keepsOrder(item, ev) {
		return nil
	}
	level := onpurpose.Level{Item: item, Customer: ev.Customer, Meter: ev.Meter, At: time.Unix(ev.Timestamp, 0)}
	for name, feature := range e.cfg.Mapping.Features {
		if feature.Meter == ev.Meter {
			level.Features = append(level.Features, name)
		}
	}
	select {
	case e.reading <- struct{}{}:
		defer func() { <-e.reading }()
	case <-ctx.Done():
		return postpone("order_unread", "no time left to look for an earlier item of its customer and meter", 0)
	}
	earlier, err := onpurpose.OpenBefore(ctx, e.order.db, level)
	if err != nil {
		return postpone("order_unread", err.Error(), 0)
	}
	if earlier == nil || earlier.ID == e.order.lastAccepted(ev) {
		return nil
	}
	held := waitFor(onpurpose.EarlierLevel, "waits for an earlier item of its customer, since the meter bills the last value", 0)
	held.After = earlier.DueIn + levelRecheck // without jitter, so that those who wait are due in their order
	return held
}

// levelRecheck is how long after an item's next attempt the one behind it is due.
const levelRecheck = 100 * time.Millisecond

func (o *levelOrder) lastAccepted(ev *payload.Event) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.accepted[levelKey{ev.Customer, ev.Meter}]
}

// noteAccepted lets the item behind this one go.
func (e *Exporter) noteAccepted(item *machine.Item, ev *payload.Event) {
	if !e.keepsOrder(item, ev) {
		return
	}
	e.order.mu.Lock()
	defer e.order.mu.Unlock()
	if len(e.order.accepted) >= maxOpen {
		clear(e.order.accepted) // the database knows them too, a moment later
	}
	e.order.accepted[levelKey{ev.Customer, ev.Meter}] = item.ID
}
