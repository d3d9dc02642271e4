package stripe

import (
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// Holding returns an Exporter that keeps usage back while doubled reports that two subscriptions would bill it. It
// calls doubled for each item, from several goroutines.
func (e *Exporter) Holding(doubled func(customer, meter string, at time.Time) bool) *Exporter {
	holding := *e
	holding.doubled = doubled
	holding.stream = newStream(&holding)
	return &holding
}

// A held item is tried again after as long as it has waited, within these bounds.
const (
	shortestHold = time.Minute
	longestHold  = 10 * time.Minute
)

// admitSubscriptions returns an outcome if the event would be billed twice. A credit is sent, and so is an item that
// Stripe may already have: only a repeat can tell.
func (e *Exporter) admitSubscriptions(item *machine.Item, ev *payload.Event) *exporter.Outcome {
	if e.doubled == nil || !item.FirstAttempt || strings.HasPrefix(ev.Value, "-") {
		return nil
	}
	if !e.doubled(ev.Customer, ev.Meter, time.Unix(ev.Timestamp, 0)) {
		return nil
	}
	waited := item.ClaimedAt.Sub(item.InsertedAt)
	return postpone("two_subscriptions", "two subscriptions or prices of "+ev.Customer+" would each bill it; it is sent once one "+
		"is gone, and no draft invoice of theirs can take it", min(max(waited, shortestHold), longestHold))
}
