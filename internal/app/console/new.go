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
	"github.com/weir-relay/weir/internal/app/sessions"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/connect"
)

// Config holds what New needs.
type Config struct {
	Settings *config.Config // for one database, or for a whole list
	Version  string         // of this program
	Logger   *slog.Logger
	Features Features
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
		"statement_timeout":             fmt.Sprint(max(1, c.Settings.QueryTimeout.Milliseconds())),
		"default_transaction_read_only": "on",
	}, costTracer{})
	if err != nil {
		return nil, err
	}
	act, err := open(ctx, with.Settings, web.MaxJobs+1, map[string]string{"lock_timeout": fmt.Sprint(c.Patience().Milliseconds())}, nil)
	if err != nil {
		read.Close()
		return nil, err
	}
	c.sessions = sessions.New(read[0].Pool, act[0].Pool)
	c.Life, c.end = context.WithCancel(ctx)
	c.close = func() { read.Close(); act.Close() }
	if label := with.Settings.Label(); label != "" || with.Settings.Labels() == nil {
		c.Read, c.Act = admin.Of(read, read.Get(label), c.Log), admin.Of(act, act.Get(label), c.Log)
		c.handler = c.router(c.mount(web.EachDatabase))
		return c, nil
	}
	servers := map[string]*web.Server{}
	c.below = map[string]func() http.Handler{}
	for i, d := range read {
		one := newConsole(Config{d.Settings, with.Version, with.Logger.With("database", d.Label), with.Features})
		one.Front, one.Prefix = c.Site, "db/"+d.Label+"/"
		one.door = c
		one.users, one.templates, one.Life = c.users, c.templates, c.Life
		one.Read, one.Act = admin.Of(read, d, one.Log), admin.Of(act, act[i], one.Log)
		address := d.Address()
		if servers[address] == nil {
			servers[address] = web.NewServer()
		}
		one.Server = servers[address]
		one.Server.Databases++
		c.below[d.Label] = sync.OnceValue(func() http.Handler { return http.StripPrefix("/db/"+d.Label, one.mount(web.EachDatabase)) })
		c.Databases = append(c.Databases, one.Site)
	}
	pages := c.mount(web.AboveAll)
	pages.Handle("/db/{label}/", c.handle(c.serveDatabase))
	c.handler = c.router(pages)
	return c, nil
}

func newConsole(with Config) *Console {
	c := &Console{version: with.Version, features: with.Features, reading: make(chan struct{}, maxPages)}
	c.Site = &web.Site{
		Config: with.Settings, Settings: with.Settings.HTTP.Console, Log: with.Logger,
		Interval: 2 * time.Second,
	}
	c.Jobs.Brief = 4 * c.Settings.QueryTimeout
	c.Front = c.Site
	c.door = c
	return c
}

// open returns a pool for each database. Among several, a pool keeps no connection when nobody looks.
func open(ctx context.Context, settings *config.Config, size int, more map[string]string, tracer pgx.QueryTracer) (shards.Set, error) {
	more = connect.LimitWait(more, connect.LongWait)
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
	c.Jobs.Wait()
	for _, d := range c.Databases {
		d.Jobs.Wait()
	}
	c.close()
}
