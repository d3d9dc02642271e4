// Package lanes turns the settings into what a lane works with: its exporter, its reconciler, and the replication stream.
package lanes

import (
	"context"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/internal/delivery/sums/clearing"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Replication returns the settings of the replication stream.
func Replication(c *config.Config, log *slog.Logger) replication.Config {
	r := c.Replication.Config
	r.URL, r.Logger = c.Database.ReplicationURL.Reveal(), log
	if c.Database.ReplicationURL == c.Database.URL {
		r.URLSetting = c.Path("url")
	} else if c.Label() != "" {
		r.URLSetting = c.Path("replication_url")
	}
	return r
}

// Afterwards reports whether a setting needs the tables of the reconcilers and webhooks.
func Afterwards(c *config.Config) bool {
	return c.ReconcileRequired() || c.HTTP.Webhooks != "" || len(c.Usage.Meters) > 0
}

// Connections returns how many connections the relay's pool needs besides those of the lanes.
func Connections(c *config.Config) int {
	n := 1 + len(c.Subscriptions) // one for package monitor
	if Afterwards(c) || c.ConfirmsAny() {
		n++
	}
	if len(c.Usage.Meters) > 0 {
		n++
	}
	if c.Usage.Ingest.Listen != "" {
		n++
	}
	return n
}

// Databases returns all databases, as reconcilers take them.
func Databases(all shards.Set) []reconcile.Database {
	out := make([]reconcile.Database, len(all))
	for i, d := range all {
		out[i] = reconcile.Database{Label: d.Label, DB: d.Pool, PeriodEnds: periodEnds(d.Pool)}
	}
	return out
}

func periodEnds(db machine.DB) func(context.Context, []string, []time.Time) ([]time.Time, error) {
	return func(ctx context.Context, tenants []string, times []time.Time) ([]time.Time, error) {
		return report.PeriodEnds(ctx, db, tenants, times)
	}
}

// OldItems returns the settings with which a lane of db, one of all, asks its provider about old items.
func OldItems(c *config.Config, sender exporter.Exporter, db machine.DB, all shards.Set) sums.Source {
	atStripe, ok := sender.(connection.Holder)
	if !ok {
		return nil
	}
	r := clearing.Source(c.Reconcile.Config)
	r.Databases, r.Label, r.Local, r.PeriodEnds = Databases(all), c.Label(), store.Kind, periodEnds(db)
	r.Records = connection.Of(atStripe).Records
	return r
}
