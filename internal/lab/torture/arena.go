package torture

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/migrations"
)

// Arena is the Postgres server on which seeds run one after the other, each in its own database.
type Arena struct {
	script.Cleanup // stops the servers, also the primary's copies and successors
	options        Options
	pages          pages
	calendar       calendar
	setUp          postgres.Options  // of each server
	cluster        *postgres.Cluster // the primary
}

// Open starts the server.
func Open(ctx context.Context, o Options) (*Arena, error) {
	return openIn(ctx, o, "", 0)
}

// openIn starts the server with its data below dir, some days ago.
func openIn(ctx context.Context, o Options, dir string, days int) (_ *Arena, err error) {
	o.Patience = cmp.Or(o.Patience, 45*time.Second)
	a := &Arena{options: o, setUp: postgres.Options{NoFsync: true, Dir: dir, Settings: map[string]string{
		// The runs cut the log off themselves, and keep nothing from one to the next.
		"wal_keep_size": "0", "max_wal_size": "64MB", "log_min_messages": "log",
		"max_prepared_transactions": "20", "weir.always_check": "on",
	}}}
	if o.blows {
		a.setUp.Settings["wal_keep_size"] = "64MB" // for backups and standbys
	}
	if a.pages, err = readPages(o.Sources); err != nil {
		return nil, err
	}
	defer a.CloseIfFailed(&err)
	if days > 0 {
		a.calendar.behind.Store(int64(days) * int64(day))
		if a.calendar.clock, a.setUp.Env, err = stage.NewClock(&a.Cleanup, a.calendar.now()); err != nil {
			return nil, err
		}
	}
	a.cluster, err = a.start(ctx)
	return a, err
}

// start starts a new server with the roles.
func (a *Arena) start(ctx context.Context) (*postgres.Cluster, error) {
	c, err := a.keep(postgres.Start(ctx, a.setUp))
	if err != nil {
		return nil, err
	}
	return c, stage.Execute(ctx, c.URL("postgres"), a.pages.roles)
}

// keep remembers a server that has started, for Close.
func (a *Arena) keep(c *postgres.Cluster, err error) (*postgres.Cluster, error) {
	if err == nil {
		a.Defer(c.Stop)
	}
	return c, err
}

func address(c *postgres.Cluster) string { return fmt.Sprintf("127.0.0.1:%d", c.Port()) }

// admin runs statements in the maintenance database.
func (a *Arena) admin(ctx context.Context, statements ...string) error {
	return stage.Execute(ctx, a.cluster.URL("postgres"), statements...)
}

// Options are the options of Run.
type Options struct {
	// Program is weir's executable.
	Program string
	// Sources is the folder of weir's sources: its documents have the roles and the INSERT.
	Sources string
	// Dir gets a folder for each seed that fails.
	Dir string
	// Strikes, if set, limits the kinds of strikes, trials and bad days. Defaults to all.
	Strikes []string
	// Relays, if set, is how many relays there are.
	Relays int
	// Schema are statements that the schema's owner runs in each new database. For mutants.
	Schema []string
	// Keep keeps the folders of seeds that pass.
	Keep bool
	// Patience is how long a run may take to finish after its last fault. Defaults to 45 seconds: the pauses of lanes
	// and streams double while something is down.
	Patience time.Duration

	blows bool // the server is for one seed of RunBlow
}

// meteringSQL makes partitions for the transactions of one run, since the relay's own are for an hour each, and a table
// of the transactions that have committed.
const meteringSQL = `
CREATE TABLE public.receipts (id text PRIMARY KEY, committed boolean NOT NULL DEFAULT true);
GRANT INSERT ON public.receipts TO ` + producerRole + `;
DO $$
DECLARE lo bigint := pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 10;
BEGIN
    FOR n IN 1..20 LOOP
        EXECUTE format('CREATE TABLE weir.usage_%s (LIKE weir.usage INCLUDING ALL)', n);
        EXECUTE format('ALTER TABLE weir.usage ATTACH PARTITION weir.usage_%s FOR VALUES FROM (%L) TO (%L)', n, lo, lo + 100);
        INSERT INTO weir.usage_partitions (name, lo, hi) VALUES ('usage_' || n, lo::text::xid8, (lo + 100)::text::xid8);
        lo := lo + 100;
    END LOOP;
END $$`

// database creates a database with weir's schema, as its owner does.
func (a *Arena) database(ctx context.Context, name string) error {
	if err := a.admin(ctx, "CREATE DATABASE "+name+" OWNER "+ownerRole); err != nil {
		return err
	}
	owner := a.url(ownerRole, name)
	if err := migrations.Up(ctx, owner); err != nil {
		return err
	}
	statements := []string{a.pages.grants}
	if !a.options.blows {
		statements = append(statements, meteringSQL)
		if err := createOutboxTable(ctx, owner); err != nil {
			return err
		}
	}
	return stage.Execute(ctx, owner, append(statements, a.options.Schema...)...)
}

func (a *Arena) url(role, database string) string { return stage.As(role, a.cluster.URL(database)) }
