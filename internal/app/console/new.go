package console

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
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
	url := cmp.Or(c.settings.DatabaseURL, with.Settings.Database.URL)
	read, err := connect.OpenTraced(ctx, url.Reveal(), readConnections, map[string]string{
		"statement_timeout":             fmt.Sprint(max(1, c.settings.QueryTimeout.Milliseconds())),
		"default_transaction_read_only": "on",
	}, costTracer{})
	if err != nil {
		return nil, fmt.Errorf("connect to %v: %w", url, err)
	}
	act, err := connect.Open(ctx, url.Reveal(), maxJobs+1, map[string]string{"lock_timeout": fmt.Sprint(c.patience().Milliseconds())})
	if err != nil {
		read.Close()
		return nil, fmt.Errorf("connect to %v: %w", url, err)
	}
	c.read = &admin.Database{Pool: read, Settings: with.Settings, Logger: c.log}
	c.act = &admin.Database{Pool: act, Settings: with.Settings, Logger: c.log}
	c.life, c.end = context.WithCancel(ctx)
	c.handler = c.router()
	return c, nil
}

// Close stops the acts that run, and closes the connections. What they have done stays done.
func (c *Console) Close() {
	c.end()
	c.jobs.wait()
	c.read.Close()
	c.act.Close()
}
