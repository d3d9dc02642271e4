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

// Stripe's timestamps are whole seconds. Of two events in the same second, a meter with the formula "last" bills the
// one that arrives later. So a newer event must not overtake an older one that is waiting for a retry.

// InOrder returns an Exporter that sends each customer's events for a meter with the formula "last" in the order in
// which they were enqueued in db. Other events don't wait.
func (e *Exporter) InOrder(db machine.DB) *Exporter {
	ordered := *e
	ordered.order = &levelOrder{db: db, accepted: map[levelKey]int64{}}
	ordered.stream = newStream(&ordered)
	return &ordered
}

// levelOrder has the state that InOrder needs. It is safe for concurrent use.
type levelOrder struct {
	db machine.DB

	mu sync.Mutex
	// accepted has the id of the item that Stripe accepted last, for each customer and meter. The database may not have
	// its outcome yet when the next item is sent.
	accepted map[levelKey]int64
}

type levelKey struct{ customer, meter string }

// keepsOrder reports whether the event must not overtake an earlier one. While the meter's formula is unknown, it
// assumes so for single calls, but not for the stream.
func (e *Exporter) keepsOrder(item *machine.Item, ev *payload.Event) bool {
	// Items that are made from raw usage need no waiting: each of their values has a later timestamp than the one
	// before.
	if e.order == nil || ev.Window || ev.Cancel != nil {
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
		return postpone("order_unread", "weir ran out of time to look for an earlier item of this customer and meter, "+
			"and will try again", 0)
	}
	earlier, err := onpurpose.OpenBefore(ctx, e.order.db, level)
	if err != nil {
		return postpone("order_unread", err.Error(), 0)
	}
	if earlier == nil || earlier.ID == e.order.lastAccepted(ev) {
		return nil
	}
	held := waitFor(onpurpose.EarlierLevel, "waits until an earlier item of this customer is sent, "+
		"since the meter bills the last value that it gets", 0)
	held.After = earlier.DueIn + levelRecheck // no jitter, so that waiting items become due in order
	return held
}

// levelRecheck is how long after an item's next attempt its successor becomes due.
const levelRecheck = 100 * time.Millisecond

func (o *levelOrder) lastAccepted(ev *payload.Event) int64 {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.accepted[levelKey{ev.Customer, ev.Meter}]
}

// noteAccepted records that Stripe has accepted the item, so that its successor needn't wait for the outcome to be
// saved.
func (e *Exporter) noteAccepted(item *machine.Item, ev *payload.Event) {
	if !e.keepsOrder(item, ev) {
		return
	}
	e.order.mu.Lock()
	defer e.order.mu.Unlock()
	if len(e.order.accepted) >= maxOpen {
		clear(e.order.accepted) // harmless, since the database has these outcomes a moment later
	}
	e.order.accepted[levelKey{ev.Customer, ev.Meter}] = item.ID
}
