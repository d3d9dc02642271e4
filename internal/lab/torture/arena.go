package torture

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/postgres"
	"github.com/weir-relay/weir/migrations"
)

// Arena is the Postgres server of make torture, on which seeds run one after the other, each in its own database.
type Arena struct {
	options Options
	cluster *postgres.Cluster
	grant   string // the statements that grant the roles their privileges
}

// Open starts the server.
func Open(ctx context.Context, o Options) (*Arena, error) {
	return openIn(ctx, o, "")
}

// openIn starts the server with its data below dir.
func openIn(ctx context.Context, o Options, dir string) (*Arena, error) {
	if o.Patience == 0 {
		o.Patience = 45 * time.Second
	}
	create, grant, err := readRoles(o.Sources)
	if err != nil {
		return nil, err
	}
	cluster, err := postgres.Start(ctx, postgres.Options{NoFsync: true, Dir: dir, Settings: map[string]string{
		// The runs cut the log off themselves, and keep nothing from one to the next.
		"wal_keep_size": "0", "max_wal_size": "64MB", "log_min_messages": "log",
		"max_prepared_transactions": "20",
	}})
	if err != nil {
		return nil, err
	}
	a := &Arena{options: o, cluster: cluster, grant: grant}
	if err := a.admin(ctx, create); err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// Close stops the server and removes its files.
func (a *Arena) Close() error { return a.cluster.Stop() }

// admin runs statements in the maintenance database.
func (a *Arena) admin(ctx context.Context, statements ...string) error {
	return run(ctx, a.cluster.URL("postgres"), statements...)
}

func run(ctx context.Context, url string, statements ...string) error {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for _, sql := range statements {
		if _, err := conn.Exec(ctx, sql); err != nil {
			return fmt.Errorf("%s: %w", sql, err)
		}
	}
	return nil
}

// Options are the options of Run.
type Options struct {
	// Program is weir's executable.
	Program string
	// Sources is the folder of weir's sources: docs/roles.md there has the roles.
	Sources string
	// Dir gets a folder for each seed that fails.
	Dir string
	// Strikes, if set, limits the kinds of strikes and trials. Defaults to all.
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
}

// The roles are those of docs/roles.md, with the privileges listed there, and the schema's owner. None of them is a
// superuser; only the harness is.
const (
	ownerRole    = "weir_owner"
	relayRole    = "weir_relay"
	streamRole   = "weir_stream"
	producerRole = "app"

	rolePassword = "torture"
)

var comment = regexp.MustCompile(`--[^\n]*`)

// readRoles returns the statements under Privileges: those that create roles, once for a server, and those that grant
// them privileges, in each database.
func readRoles(sources string) (create, grant string, err error) {
	path := filepath.Join(sources, "docs", "roles.md")
	page, err := os.ReadFile(path)
	if err != nil {
		return "", "", err
	}
	_, section, _ := strings.Cut(string(page), "## Privileges")
	_, section, _ = strings.Cut(section, "```sql\n")
	section, _, found := strings.Cut(section, "```")
	if !found {
		return "", "", fmt.Errorf("%s has no SQL under Privileges", path)
	}
	create = "CREATE ROLE " + ownerRole + " LOGIN PASSWORD '" + rolePassword + "';"
	for statement := range strings.SplitAfterSeq(comment.ReplaceAllString(section, ""), ";") {
		if strings.Contains(statement, "CREATE ROLE") {
			create += strings.ReplaceAll(statement, "'…'", "'"+rolePassword+"'")
		} else {
			grant += statement
		}
	}
	return create, grant, nil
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
	return run(ctx, owner, append([]string{a.grant, meteringSQL}, a.options.Schema...)...)
}

func (a *Arena) url(role, database string) string {
	u, err := url.Parse(a.cluster.URL(database))
	if err != nil {
		panic(err) // the cluster made it
	}
	u.User = url.UserPassword(role, rolePassword)
	return u.String()
}
