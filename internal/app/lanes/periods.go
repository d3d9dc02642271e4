package lanes

import (
	"context"
	"errors"
	"log/slog"
	"slices"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/internal/engine/count/periods"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

// Learner returns what learns the billing periods of a lane, or nil if the lane sends no raw usage.
func Learner(c *config.Config, db *connect.Pool, all shards.Set, lane string, records reconcile.Records, log *slog.Logger) *periods.Learner {
	var meters []periods.Meter
	for name, event := range events(c, lane) {
		m := c.Usage.Meters[name]
		meters = append(meters, periods.Meter{Name: name, Event: event, Periodic: m.Aggregate == "max" || m.Aggregate == "unique", NeedsCustomer: m.Customers == "table"})
	}
	if meters == nil {
		return nil
	}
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
	l := &periods.Learner{DB: db, Databases: databases, Lane: lane, Meters: meters, Interval: c.Reconcile.Interval, Logger: log, Allowance: Lender(c, db, lane).ForPeriods()}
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

// MisreadEdges reports whether one of the relays counts usage and is of release df61312. Such a relay takes every edge for a new
// period of all meters. It is told by its lane, which names no key.
func MisreadEdges(relays []home.Relay, lane string) bool {
	return slices.ContainsFunc(relays, func(r home.Relay) bool {
		l, sends := r.Lanes[lane]
		return sends && provider.Of(l.Type).Bills() && len(l.Keys) == 0 && len(r.Meters) > len("[]")
	})
}
