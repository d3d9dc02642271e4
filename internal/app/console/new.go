package console

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
)

// Config holds what New needs.
type Config struct {
	Settings *config.Config
	Version  string // of this program
	Logger   *slog.Logger
}

// New returns a console. It connects to the database when somebody looks. When ctx ends, so do its streams and acts.
func New(ctx context.Context, with Config) (*Console, error) {
	c := &Console{settings: with.Settings.HTTP.Console, version: with.Version, log: with.Logger, reading: make(chan struct{}, maxPages)}
	c.feeds.interval, c.jobs.brief = 2*time.Second, 4*c.settings.QueryTimeout
	var err error
	if c.users, err = with.Settings.ConsoleUsers(); err != nil {
		return nil, err
	}
	c.users.Changed = c.usersChanged
	if c.templates, err = c.parse(); err != nil {
		return nil, err
	}
	open := func(size int, more map[string]string, tracer pgx.QueryTracer) (shards.Set, error) {
		return shards.Open(with.Settings, func(one *config.Config) (*connect.Pool, error) {
			url := cmp.Or(one.HTTP.Console.DatabaseURL, one.Database.URL)
			pool, err := connect.OpenTraced(ctx, url.Reveal(), size, more, tracer)
			if err != nil {
				return nil, fmt.Errorf("connect to %v: %w", url, err)
			}
			return pool, nil
		})
	}
	read, err := open(readConnections, map[string]string{
		"statement_timeout":             fmt.Sprint(max(1, c.settings.QueryTimeout.Milliseconds())),
		"default_transaction_read_only": "on",
	}, costTracer{})
	if err != nil {
		return nil, err
	}
	act, err := open(maxJobs+1, map[string]string{"lock_timeout": fmt.Sprint(c.patience().Milliseconds())}, nil)
	if err != nil {
		read.Close()
		return nil, err
	}
	label := cmp.Or(with.Settings.Label(), read[0].Label)
	c.read, c.act = admin.Of(read, read.Get(label), c.log), admin.Of(act, act.Get(label), c.log)
	c.life, c.end = context.WithCancel(ctx)
	c.handler = c.router()
	return c, nil
}

// Close stops the acts that run, and closes the connections. What they have done stays done.
func (c *Console) Close() {
	c.end()
	c.jobs.wait()
	c.read.All.Close()
	c.act.All.Close()
}
