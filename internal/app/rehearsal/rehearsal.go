// Package rehearsal serves the tests of an application: it empties and clones a test database, and says what its
// customers would be billed. It sends nothing, and asks no provider.
//
// Invariant: nothing is changed, or even locked, in a database that shows any sign of live billing. No flag overrides
// that. A copy of production has those signs too, so relays still detect it.
package rehearsal

import (
	"context"
	_ "embed" // the statements
	"fmt"
	"log/slog"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/daemon"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/seed"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

var (
	//go:embed refuse_live.sql
	refuseLiveSQL string
	//go:embed empty.sql
	emptySQL string
)

// refuseLive returns an error unless the settings and the database are for tests.
func refuseLive(ctx context.Context, db machine.DB, c *config.Config) error {
	testing := []string{}
	for lane := range c.Lanes {
		if !c.Bills(lane) {
			continue
		}
		testing = append(testing, lane)
		records, err := lanes.Offline(c, lane, slog.New(slog.DiscardHandler))
		if err != nil {
			return err
		}
		if records.Mode() != "test" {
			return fmt.Errorf("lane %s is in live mode, so nothing was changed: use a test API key, or no key", lane)
		}
	}
	if _, err := db.Exec(ctx, refuseLiveSQL); err != nil {
		return err
	}
	other, err := fetch.Values[string](ctx, db, "look for usage that was sent", sentElsewhereSQL, testing)
	if len(other) > 0 {
		return fmt.Errorf("lane %s has sent usage to a destination without a test mode, which may have been real billing, "+
			"so nothing was changed: if this is a test database, drop it and create it again", other[0])
	}
	if pgerr.Is(err, "42P01") { // there is no schema yet
		return nil
	}
	return err
}

// sentElsewhereSQL finds a webhook or broker that has got a meter's usage. Its items say test even in production.
const sentElsewhereSQL = `
SELECT exporter
  FROM weir.items
 WHERE subject_kind = 'window' AND state IN ('accepted', 'confirmed') AND exporter <> ALL ($1::text[])
 LIMIT 1`

// Reset migrates the database and empties weir's tables.
// It then has the meters and tables of the settings, if those name any.
func Reset(ctx context.Context, db *admin.Database) error {
	err := migrate(ctx, db)
	if err != nil {
		return err
	}
	statements := []string{lockSQL, refuseLiveSQL, leaveCopySQL, emptySQL, seed.SQL}
	if len(db.Settings.Usage.Meters) > 0 {
		statements = append(statements, `DELETE FROM weir.meters`, `DELETE FROM weir.cutovers`)
	}
	if db.Settings.Usage.Tables != nil { // billing begins anew
		statements = append(statements, `DELETE FROM weir.followed_meters`)
	}
	const attempts = 5 // a running relay takes its locks in another order
	for range attempts {
		if err = transact(ctx, db, statements...); !pgerr.Is(err, "40P01") {
			break
		}
	}
	if err != nil {
		return fmt.Errorf("empty weir's tables: %w", err)
	}
	if _, err := db.Settings.Usage.Followed().Apply(ctx, db.Pool, true, migrations.DefaultLockTimeout); err != nil {
		return err
	}
	if _, err := db.Settings.Subscriptions.InTestMode().Apply(ctx, db, true); err != nil {
		return err
	}
	return daemon.Enqueue(ctx, db.Pool, db.Settings, db.Logger)
}

// migrate brings the schema of a test database up to date.
func migrate(ctx context.Context, db *admin.Database) error {
	if err := refuseLive(ctx, db, db.Settings); err != nil {
		return err
	}
	if d, err := migrations.Compare(ctx, db); err == nil && !d.Older() {
		return nil
	}
	return migrations.UpWith(ctx, db.Settings.Database.URL.Reveal(), migrations.Options{AllowUnreadable: true})
}

func transact(ctx context.Context, db migrations.Beginner, statements ...string) error {
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		for _, sql := range statements {
			if _, err := tx.Exec(ctx, sql); err != nil {
				return err
			}
		}
		return nil
	})
}

// lockSQL begins with weir.usage, as an aggregation pass does.
const lockSQL = `
DO $$
BEGIN
    EXECUTE (SELECT 'LOCK TABLE weir.usage, ' || string_agg(oid::regclass::text, ', ')
               FROM pg_class
              WHERE relnamespace = 'weir'::regnamespace AND relkind = 'r' AND NOT relispartition);
END
$$`

// leaveCopySQL removes from a copy what describes the original. In the original it stays, for the relays that run there.
const leaveCopySQL = `
DO $$
BEGIN
    IF NOT EXISTS (SELECT FROM weir.home WHERE history = ` + machine.HistorySQL + ` AND NOT copied) THEN
        TRUNCATE weir.home, weir.relays, weir.checkpoints, weir.usage_partitions;
    END IF;
END
$$`
