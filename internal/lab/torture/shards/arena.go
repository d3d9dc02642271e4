package shards

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// Options are the options of Open.
type Options struct {
	// Program is weir's executable.
	Program string
	// Databases is how many databases a seed has, at least 2.
	Databases int
	// Servers is how many servers they lie on, from 1 to Databases.
	Servers int
	// Plain has every seed set reconcile.requests_per_hour, so that none waits for the default pace.
	Plain bool
	// Dir gets a file for each seed that fails.
	Dir string
	// Keep keeps the files of seeds that pass.
	Keep bool
	// Schema are statements that run after the migrations. For mutants.
	Schema []string
}

// Arena is a clock and a stopped server with unused databases. Seeds run one after the other, on copies of that server.
type Arena struct {
	options  Options
	folder   string // has the clock's file and weir's configuration
	clock    *stage.Clock
	template *postgres.Cluster
}

// Open creates the server that seeds copy.
func Open(ctx context.Context, o Options) (*Arena, error) {
	if o.Databases < 2 || o.Servers < 1 || o.Servers > o.Databases {
		return nil, fmt.Errorf("%d databases on %d servers: use at least 2 databases, and at least one on each server", o.Databases, o.Servers)
	}
	folder, err := os.MkdirTemp("", "weir-shards-")
	if err != nil {
		return nil, err
	}
	a := &Arena{options: o, folder: folder, clock: &stage.Clock{File: filepath.Join(folder, "clock")}}
	if err := a.prepare(ctx); err != nil {
		return nil, errors.Join(err, a.Close())
	}
	return a, nil
}

// name returns the name of a database on its server.
func (a *Arena) name(database int) string { return fmt.Sprint("app", database/a.options.Servers) }

func (a *Arena) prepare(ctx context.Context) error {
	env, err := a.clock.Environment()
	if err != nil {
		return err
	}
	// The server's account has to read the clock. The template is older than every seed.
	if err := errors.Join(os.Chmod(a.folder, 0o755), a.clock.Jump(time.Date(2024, 12, 1, 0, 0, 0, 0, time.UTC))); err != nil {
		return err
	}
	each := (a.options.Databases-1)/a.options.Servers + 1
	a.template, err = postgres.Start(ctx, postgres.Options{NoFsync: true, SharedBuffers: "32MB", Env: env, Settings: map[string]string{
		"autovacuum_naptime": "20d", "jit": "off", "checkpoint_timeout": "1d", "wal_keep_size": "256MB", "max_connections": fmt.Sprint(50 + 30*each),
		"max_replication_slots": fmt.Sprint(5 + 2*each), "max_wal_senders": fmt.Sprint(5 + 3*each),
		"wal_sender_timeout": "0", "wal_receiver_timeout": "0", "wal_retrieve_retry_interval": "100ms", // of the standby, since the clock jumps
	}})
	if err != nil {
		return err
	}
	first, admin := a.name(0), a.template.URL("postgres")
	if err := stage.Execute(ctx, admin, "CREATE DATABASE "+first); err != nil {
		return err
	}
	schema := append([]string{
		"CREATE TABLE public.receipts (id text PRIMARY KEY)",
		"GRANT " + stage.RelayRole + " TO " + stage.OperatorRole, // weir usage move needs both
	}, a.options.Schema...)
	if err := stage.Migrate(ctx, a.options.Program, a.folder, a.template.URL(first), schema...); err != nil {
		return err
	}
	for i := 1; i < each; i++ {
		if err := stage.Execute(ctx, admin, "CREATE DATABASE "+a.name(i*a.options.Servers)+" TEMPLATE "+first); err != nil {
			return err
		}
	}
	return a.template.ShutDown()
}

// Close removes the arena's files.
func (a *Arena) Close() (err error) {
	if a.template != nil {
		err = a.template.Stop()
	}
	return errors.Join(err, os.RemoveAll(a.folder))
}
