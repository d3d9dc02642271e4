package lanes

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/reconcile"
	"github.com/weir-relay/weir/usage/periods"
)

// Learner returns what learns the billing periods of a Stripe lane, or nil if the lane sends no raw usage.
func Learner(c *config.Config, db *connect.Pool, all shards.Set, lane string, e *stripe.Exporter, log *slog.Logger) (*periods.Learner, error) {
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
	var databases []periods.Database
	for i, d := range all {
		databases = append(databases, periods.Database{Label: d.Label, DB: d.Pool, Check: func(ctx context.Context) error {
			if err := genuine(ctx, d); err != nil || i == 0 {
				return err
			}
			relays, err := home.Relays(ctx, d.Pool)
			if MisreadEdges(relays, lane) {
				return errors.New("a relay of an earlier release counts its usage: upgrade that relay")
			}
			return err
		}})
	}
	return &periods.Learner{
		DB: db, Databases: databases, Lane: lane, Meters: meters, Provider: e.Records().Subscriptions(), Interval: c.Reconcile.Interval, Logger: log,
		Allowance: r.Lender(),
	}, err
}

// MisreadEdges reports whether one of the relays counts usage and is of release df61312. Such a relay takes every edge for a new
// period of all meters. It is told by its lane, which names no key.
func MisreadEdges(relays []home.Relay, lane string) bool {
	return slices.ContainsFunc(relays, func(r home.Relay) bool {
		l, sends := r.Lanes[lane]
		return sends && l.Type == "stripe" && len(l.Keys) == 0 && len(r.Meters) > len("[]")
	})
}
