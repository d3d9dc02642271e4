package console

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
)

// Config holds what New needs.
type Config struct {
	Settings *config.Config // for one database, or for a whole list
	Version  string         // of this program
	Logger   *slog.Logger
	Desks    []kit.Desk // of the features
}

// New returns a console. It connects to a database when somebody looks. When ctx ends, so do its streams and acts.
func New(ctx context.Context, with Config) (*Console, error) {
	c := newConsole(with)
	var err error
	if c.users, err = with.Settings.ConsoleUsers(); err != nil {
		return nil, err
	}
	c.users.Changed = c.usersChanged
	if c.templates, err = c.parse(); err != nil {
		return nil, err
	}
	read, err := open(ctx, with.Settings, readConnections, map[string]string{
		"statement_timeout":             fmt.Sprint(max(1, c.settings.QueryTimeout.Milliseconds())),
		"default_transaction_read_only": "on",
	}, costTracer{})
	if err != nil {
		return nil, err
	}
	act, err := open(ctx, with.Settings, maxJobs+1, map[string]string{"lock_timeout": fmt.Sprint(c.patience().Milliseconds())}, nil)
	if err != nil {
		read.Close()
		return nil, err
	}
	c.life, c.end = context.WithCancel(ctx)
	c.close = func() { read.Close(); act.Close() }
	if label := with.Settings.Label(); label != "" || with.Settings.Labels() == nil {
		c.read, c.act = admin.Of(read, read.Get(label), c.log), admin.Of(act, act.Get(label), c.log)
		c.handler = c.router(c.mount(eachDatabase))
		return c, nil
	}
	servers := map[string]*server{}
	for i, d := range read {
		one := newConsole(Config{d.Settings, with.Version, with.Logger.With("database", d.Label), with.Desks})
		one.front, one.prefix = c, "db/"+d.Label+"/"
		one.users, one.templates, one.life = c.users, c.templates, c.life
		one.read, one.act = admin.Of(read, d, one.log), admin.Of(act, act[i], one.log)
		address := d.Address()
		if servers[address] == nil {
			servers[address] = newServer()
		}
		servers[address].databases++
		pages := sync.OnceValue(func() http.Handler { return http.StripPrefix("/db/"+d.Label, one.mount(eachDatabase)) })
		c.databases = append(c.databases, &database{Console: one, pages: pages, server: servers[address]})
	}
	pages := c.mount(aboveAll)
	pages.Handle("/db/{label}/", c.handle(c.serveDatabase))
	c.handler = c.router(pages)
	return c, nil
}

func newConsole(with Config) *Console {
	c := &Console{config: with.Settings, settings: with.Settings.HTTP.Console, version: with.Version, log: with.Logger, reading: make(chan struct{}, maxPages)}
	c.desks = with.Desks
	c.feeds.interval, c.jobs.brief, c.front = 2*time.Second, 4*c.settings.QueryTimeout, c
	return c
}

// open returns a pool for each database. Among several, a pool keeps no connection when nobody looks.
func open(ctx context.Context, settings *config.Config, size int, more map[string]string, tracer pgx.QueryTracer) (shards.Set, error) {
	return shards.Open(settings, func(one *config.Config) (*connect.Pool, error) {
		url := cmp.Or(one.HTTP.Console.DatabaseURL, one.Database.URL)
		pool, err := connect.OpenTraced(ctx, url.Reveal(), size, more, tracer)
		if err != nil {
			return nil, fmt.Errorf("connect to %v: %w", url, err)
		}
		pool.PingAfter(20 * time.Millisecond) // shorter than a restart, and longer than the gaps within a page
		if settings.Several() {
			return pool.Thrifty(ctx, false)
		}
		return pool, nil
	})
}

// Close stops the acts that run, and closes the connections. What they have done stays done.
func (c *Console) Close() {
	c.end()
	c.jobs.wait()
	for _, d := range c.databases {
		d.jobs.wait()
	}
	c.close()
}
