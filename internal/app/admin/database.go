package admin

import (
	"context"
	"log/slog"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Database is what an operator works on: a database with weir's schema, and the settings of its relays.
type Database struct {
	*connect.Pool
	Settings *config.Config
	Logger   *slog.Logger
	// All holds every database that bills to the same accounts, in the order of the settings. This one is among them, with the
	// same pool; without a list, it is the only one. The others connect when they are first used.
	All shards.Set

	queuedItems cache[[]unbilled.Items]
	tenantNames cache[unbilled.TenantNames]
	inspection  cache[[]problem.Case]
	types       cache[laneTypes]
}

// Of returns one of all databases.
func Of(all shards.Set, d *shards.Database, log *slog.Logger) *Database {
	return &Database{Pool: d.Pool, Settings: d.Settings, Logger: log, All: all}
}

// Looker returns a home.Looker that judges the database as its relays do.
func Looker(c *config.Config, log *slog.Logger, db machine.DB) home.Looker {
	l := home.Looker{DB: db, Name: c.Home, Horizon: c.Policy.Horizon}
	if c.Replication.Enabled {
		l.Reason = func(ctx context.Context, since string) (string, error) {
			return replication.TimelineReason(ctx, lanes.Replication(c, log), since)
		}
	}
	return l
}

func deref[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// First returns the database that keeps the invoice lines of all: this one, if there is no other.
func (db *Database) First() *Database {
	if len(db.All) < 2 {
		return db
	}
	return Of(db.All, db.All[0], db.Logger)
}

// Store returns the store of the items, with the policy of the settings.
func (db *Database) Store() *machine.Store { return machine.NewStore(db, db.Settings.Policy) }
