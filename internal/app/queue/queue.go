// Package queue has the one list of all that looks for problems, and the relays' audits that ask it regularly. The
// overview of package admin adds what it reads anyway, such as the relays' reports, waiting items and held usage.
package queue

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/billing/failover"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/internal/delivery/retention"
	"github.com/weir-relay/weir/internal/delivery/subscription"
	"github.com/weir-relay/weir/machine"
)

// DB is a pool of connections.
type DB interface {
	machine.DB
	store.Queryer
	store.DB
}

// Sources returns the sources of delivery and billing, for one inspection. slot is the relays'.
func Sources(db DB, c *config.Config, slot string) []problem.Source {
	types := map[string]string{}
	confirms := map[string]bool{}
	for name, l := range c.Lanes {
		types[name] = l.Type
		if c.First() { // its relays verify for all databases
			confirms[name] = c.Confirms(name)
		}
	}
	openFrom := startsOfSearches(db, c.Purposes())
	meters := c.Usage.Meters
	return slices.Concat(
		delivery.Sources(db),
		failover.Inspector{
			DB: db, Lanes: c, Billing: c.Billing, OpenFrom: openFrom, Home: c.Home, Slot: slot, Streams: c.Replication.Enabled,
			Reconciles: c.Reconcile.Enabled, Reconcile: c.Reconcile.Config, KeepUsage: c.Usage.Keep,
		}.Sources(),
		accounts.Inspector{DB: db, Lanes: c.Purposes(), OpenFrom: openFrom}.Sources(),
		count.Inspector{DB: db, Meters: meters, Lanes: types, Questions: c.MeterQuestions, Meant: c.Means}.Sources(),
		payers.Inspector{DB: db, View: c.Usage.CustomersView(), Meters: meters}.Sources(),
		prospect.Sources(db),
		subscription.Inspector{DB: db, Lanes: c}.Sources(),
		c.Usage.Followed().Sources(db, c.Usage.Comparison),
		reconcile.Inspector{DB: db, Lanes: slices.Collect(maps.Keys(types)), Counts: len(meters) > 0}.Sources(),
		invoice.Inspector{DB: db, Confirms: confirms, Relays: verifiers(db)}.Sources(),
		retention.Inspector{DB: db, Rules: c.Removals(), Keeping: c.Keeping}.Sources(),
	)
}

// Quick returns the sources that aren't Slow.
func Quick(all []problem.Source) []problem.Source {
	return slices.DeleteFunc(slices.Clone(all), func(s problem.Source) bool { return s.Slow })
}

// Slow returns the others.
func Slow(all []problem.Source) []problem.Source {
	return slices.DeleteFunc(slices.Clone(all), func(s problem.Source) bool { return !s.Slow })
}

// startsOfSearches returns a function that reads once where the searches of open items may begin. Those look for waits
// that only a billing provider's lane has, so they pass over lanes of messages. There, one old item would make them read
// all that a snapshot keeps.
func startsOfSearches(db DB, lanes purpose.Lanes) func(context.Context) map[string]int64 {
	var starts map[string]int64
	return func(ctx context.Context) map[string]int64 {
		if starts == nil {
			starts = map[string]int64{}
			maps.Copy(starts, monitor.ReadOpenFrom(ctx, db))
			for _, name := range lanes.MessageLanes() {
				starts[name] = math.MaxInt64
			}
		}
		return starts
	}
}

func verifiers(db DB) func(context.Context) ([]invoice.Verifier, error) {
	return func(ctx context.Context) (all []invoice.Verifier, _ error) {
		fleet, err := monitor.ReadFleet(ctx, db)
		for _, r := range fleet.Relays {
			v := invoice.Verifier{Owner: r.Owner, Version: r.Version}
			for _, l := range cmp.Or(r.Report, &monitor.Report{}).Lanes {
				if l.Verifying != nil {
					v.Errors = append(v.Errors, l.Verifying.Error)
				}
			}
			all = append(all, v)
		}
		return all, err
	}
}
