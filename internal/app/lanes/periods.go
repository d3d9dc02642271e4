package lanes

import (
	"log/slog"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/reconcile"
	"github.com/weir-relay/weir/usage/periods"
)

// Learner returns what learns the billing periods of a Stripe lane, or nil if the lane sends no raw usage.
func Learner(c *config.Config, db *connect.Pool, lane string, e *stripe.Exporter, log *slog.Logger) (*periods.Learner, error) {
	var meters []periods.Meter
	for _, use := range Uses(c, lane) {
		meters = append(meters, periods.Meter{
			Name: use.Name, Event: use.Event, Periodic: use.Aggregate == "max" || use.Aggregate == "unique",
			NeedsCustomer: c.Usage.Meters[use.Name].Customers == "table",
		})
	}
	if meters == nil {
		return nil, nil
	}
	r, err := reconcile.New(ReconcileConfig(c, db, lane, e, log))
	return &periods.Learner{
		DB: db, Lane: lane, Meters: meters, Provider: e.Records().Subscriptions(), Interval: c.Reconcile.Interval, Logger: log,
		Allowance: r.Lender(),
	}, err
}
