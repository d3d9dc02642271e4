package lanes

import (
	"context"
	"log/slog"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
)

// Learner returns what learns the billing periods of a lane, or nil if its provider has none.
func Learner(c *config.Config, db *connect.Pool, all shards.Set, lane string, records reconcile.Records, log *slog.Logger) *periods.Learner {
	var meters []periods.Meter
	for name, event := range events(c, lane) {
		m := c.Usage.Meters[name]
		meters = append(meters, periods.Meter{Name: name, Event: event, Periodic: m.Aggregate == "max" || m.Aggregate == "unique", NeedsCustomer: m.Customers == "table"})
	}
	var databases []periods.Database
	for _, d := range all {
		databases = append(databases, periods.Database{Label: d.Label, DB: d.Pool, Check: func(ctx context.Context) error {
			return genuine(ctx, d)
		}})
	}
	l := &periods.Learner{DB: db, Databases: databases, Lane: lane, Meters: meters, Interval: c.Reconcile.Interval, Logger: log, Allowance: Lender(c, db, lane).ForPeriods()}
	l.InvoiceGrace = c.Billing(lane).InvoiceGrace
	l.OnDeleted = func(ctx context.Context) error { return invoice.Hurry(ctx, db, lane) }
	l.Usage = usageReader(db, all, lane, records)
	switch records := records.(type) {
	case interface{ Subscriptions() periods.Provider }:
		l.Provider = records.Subscriptions()
	case interface{ Schedules() periods.Schedules }:
		l.Schedules = records.Schedules()
	default:
		return nil
	}
	return l
}
