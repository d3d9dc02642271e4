package admin

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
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
}

// Of returns one of all databases.
func Of(all shards.Set, d *shards.Database, log *slog.Logger) *Database {
	return &Database{Pool: d.Pool, Settings: d.Settings, Logger: log, All: all}
}

// InputError is returned if the operator's input is invalid. Nothing was done.
type InputError struct{ error }

func inputf(format string, args ...any) error { return InputError{fmt.Errorf(format, args...)} }

// Home says whether the database is the original or a copy.
type Home struct {
	Kind    home.Kind `json:"kind"`
	Sends   bool      `json:"sends"` // relays send from here
	History string    `json:"history"`
	Known   string    `json:"known_history"`
	SeenAt  time.Time `json:"seen_at,omitzero"`
	Adopted bool      `json:"adopted"` // just now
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

// Home returns whether this database is the original or a copy. If history is the one that an earlier call has returned, it
// adopts the database: relays then send from it.
func (db *Database) Home(ctx context.Context, history string, by machine.Operator) (*Home, error) {
	looker := Looker(db.Settings, db.Logger, db)
	f, err := looker.Look(ctx)
	if err != nil {
		return nil, err
	}
	h := &Home{Kind: f.Kind, Sends: f.Kind.Goes(), History: f.Server.History.String(), Known: f.Record.History.String(), SeenAt: f.Record.SeenAt}
	if history == "" {
		return h, nil
	}
	if history != h.History {
		return nil, inputf("this database has another history: run weir adopt without arguments to see it")
	}
	h.Sends, h.Adopted = true, true
	return h, looker.Adopt(ctx, f, by)
}

// here returns an action's name for its token, which then confirms nothing in another database.
func (db *Database) here(action string) string {
	if label := db.Settings.Label(); label != "" {
		return action + " in " + label
	}
	return action
}

func (db *Database) isStripe(lane string) bool {
	l := db.Settings.Lanes[lane]
	return l != nil && l.Type == "stripe"
}

func deref[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}
