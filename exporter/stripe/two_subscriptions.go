package stripe

import (
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/doublebilling"
	"github.com/weir-relay/weir/internal/base/payload"
)

// Holding returns an Exporter that withholds usage while the function twice reports that two subscriptions would both
// bill it. That function is called for each item, from several goroutines. A withheld item stays pending until
// machine.Store.Hurry makes it due.
func (e *Exporter) Holding(twice func(customer, meter string, at time.Time) bool) *Exporter {
	holding := *e
	holding.billedTwice = twice
	holding.stream = newStream(&holding)
	return &holding
}

// admitSubscriptions returns an outcome if the event would be billed twice.
func (e *Exporter) admitSubscriptions(ev *payload.Event) *exporter.Outcome {
	usage := doublebilling.Usage{Customer: ev.Customer, Meter: ev.Meter, Value: ev.Value, At: time.Unix(ev.Timestamp, 0)}
	return doublebilling.Hold(e.billedTwice, usage)
}
