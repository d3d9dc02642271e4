package invoices

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/postgres"
)

// Options are the options of Open.
type Options struct {
	// Program is weir's executable.
	Program string
	// Dir gets a file for each seed that fails.
	Dir string
	// Keep keeps the files of seeds that pass.
	Keep bool
	// Schema are statements that run after the migrations. For mutants.
	Schema []string
}

// Arena is a Postgres server with a clock of its own. Seeds run on it one after the other, each in a copy of a template.
type Arena struct {
	options Options
	folder  string // has the clock's file and weir's configuration
	clock   *clock
	cluster *postgres.Cluster
}

// Each part has the role of docs/roles.md, with the privileges of weir migrate roles.
const (
	relayRole    = "weir_relay"
	operatorRole = "weir_operator"
	password     = "simulation"
)

// Open starts the server, and creates the template.
func Open(ctx context.Context, o Options) (*Arena, error) {
	folder, err := os.MkdirTemp("", "weir-invoices-")
	if err != nil {
		return nil, err
	}
	a := &Arena{options: o, folder: folder, clock: &clock{file: filepath.Join(folder, "clock")}}
	if err := a.start(ctx); err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

func (a *Arena) start(ctx context.Context) error {
	env, err := a.clock.environment()
	if err != nil {
		return err
	}
	// The server's account has to read the clock. The template is older than every seed.
	if err := errors.Join(os.Chmod(a.folder, 0o755), a.clock.jump(time.Date(2024, 12, 1, 0, 0, 0, 0, time.UTC))); err != nil {
		return err
	}
	a.cluster, err = postgres.Start(ctx, postgres.Options{NoFsync: true, Env: env, Settings: map[string]string{
		"autovacuum": "off", "jit": "off", "max_wal_size": "64MB", "checkpoint_timeout": "1d",
	}})
	if err != nil {
		return err
	}
	if err := a.execute(ctx, "postgres", "CREATE DATABASE template"); err != nil {
		return err
	}
	for _, step := range []string{"up", "roles"} {
		migrate := exec.CommandContext(ctx, a.options.Program, "migrate", step)
		migrate.Dir, migrate.Env = a.folder, []string{"HOME=" + a.folder, "WEIR_DATABASE_URL=" + a.cluster.URL("template")}
		if out, err := migrate.CombinedOutput(); err != nil {
			return fmt.Errorf("weir migrate %s: %w: %s", step, err, out)
		}
	}
	const login = " LOGIN PASSWORD '" + password + "'"
	return a.execute(ctx, "template", append([]string{"ALTER ROLE " + relayRole + login, "ALTER ROLE " + operatorRole + login, "VACUUM FREEZE"}, a.options.Schema...)...)
}

// Close stops the server and removes its files.
func (a *Arena) Close() (err error) {
	if a.cluster != nil {
		err = a.cluster.Stop()
	}
	return errors.Join(err, os.RemoveAll(a.folder))
}

func (a *Arena) execute(ctx context.Context, database string, statements ...string) error {
	conn, err := pgx.Connect(ctx, a.cluster.URL(database))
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

// url returns the connection string of the seed's database for a role.
func (a *Arena) url(role string) string {
	u, err := url.Parse(a.cluster.URL("seed"))
	if err != nil {
		panic(err) // the cluster made it
	}
	u.User = url.UserPassword(role, password)
	return u.String()
}
