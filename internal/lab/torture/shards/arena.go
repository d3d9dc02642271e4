package shards

import (
	"context"
	"fmt"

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
	*stage.Server // its folder also has weir's configuration
	options       Options
}

// Open creates the server that seeds copy.
func Open(ctx context.Context, o Options) (_ *Arena, err error) {
	if o.Databases < 2 || o.Servers < 1 || o.Servers > o.Databases {
		return nil, fmt.Errorf("%d databases on %d servers: use at least 2 databases, and at least one on each server", o.Databases, o.Servers)
	}
	a := &Arena{options: o}
	each := (o.Databases-1)/o.Servers + 1
	a.Server, err = stage.Launch(ctx, postgres.Options{NoFsync: true, SharedBuffers: "32MB", Settings: map[string]string{
		"autovacuum_naptime": "20d", "jit": "off", "checkpoint_timeout": "1d", "wal_keep_size": "256MB", "max_connections": fmt.Sprint(50 + 30*each),
		"max_replication_slots": fmt.Sprint(5 + 2*each), "max_wal_senders": fmt.Sprint(5 + 3*each),
		"wal_sender_timeout": "0", "wal_receiver_timeout": "0", "wal_retrieve_retry_interval": "100ms", // of the standby, since the clock jumps
	}})
	if err != nil {
		return nil, err
	}
	defer a.CloseIfFailed(&err)
	schema := append([]string{
		"CREATE TABLE public.receipts (id text PRIMARY KEY)",
		"GRANT " + stage.RelayRole + " TO " + stage.OperatorRole, // weir usage move needs both
	}, o.Schema...)
	if err := a.Migrate(ctx, o.Program, a.name(0), schema...); err != nil {
		return nil, err
	}
	for i := 1; i < each; i++ {
		create := "CREATE DATABASE " + a.name(i*o.Servers) + " TEMPLATE " + a.name(0)
		if err := stage.Execute(ctx, a.Cluster.URL("postgres"), create); err != nil {
			return nil, err
		}
	}
	return a, a.Cluster.ShutDown()
}

// name returns the name of a database on its server.
func (a *Arena) name(database int) string { return fmt.Sprint("app", database/a.options.Servers) }
