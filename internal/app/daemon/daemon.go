// Package daemon implements weir run: a relay, its reconcilers, and their listeners.
package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// Config holds what Run needs.
type Config struct {
	Settings *config.Config
	All      shards.Set // all databases of the settings, with pools from relay.NewPool
	Version  string     // of this program
	Revision string     // of its sources, or ""
	Logger   *slog.Logger
	Guard    func(http.Handler) http.Handler // wraps the listener's handler
	Once     bool                            // send what is due and return, without reconcilers and listeners

	registry *prometheus.Registry // takes the metrics; only tests set it
}

// Run runs a relay, its reconcilers and its listeners until ctx ends.
func Run(ctx context.Context, with Config) error {
	c, pool, log := with.Settings, with.All.Get(with.Settings.Label()).Pool, with.Logger
	for _, warning := range c.Warnings() {
		log.Warn(warning)
	}
	registry := cmp.Or(with.registry, prometheus.NewRegistry())
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(buildInfo(with.Version, with.Revision))
	accounts := newStripeLanes(c, with.All, log, registry)
	sending, err := exporters(c, accounts, pool, log)
	if err != nil {
		return err
	}
	if err := doctor.CheckSchema(ctx, pool, lanes.Afterwards(c), log); err != nil {
		return err
	}
	subscribed := newSubscriptions(c.Subscriptions, pool, log)
	registry.MustRegister(subscribed)
	var stream *replication.Config // nil if switched off
	if c.Replication.Enabled {
		config := lanes.Replication(c, log)
		config.OnForeign = subscribed.wake
		stream = &config
	}
	if err := accounts.inspect(ctx); err != nil {
		return err
	}
	hooks, stopTracing, err := startTracing(with)
	if err != nil {
		return err
	}
	defer stopTracing()
	r, err := relay.New(relay.Config{
		Pool:          pool,
		Replication:   stream,
		Policy:        c.Policy,
		Lanes:         sending,
		Home:          c.Home,
		Version:       with.Version,
		Meters:        accounts.meters(c, laneModes(sending)),
		Missing:       func(ctx context.Context) (string, error) { return doctor.Missing(ctx, pool) },
		Owner:         c.Relay.Owner,
		PollInterval:  c.Relay.PollInterval,
		SweepInterval: c.Relay.SweepInterval,
		Grace:         c.Relay.ShutdownGrace,
		Redact:        c.Redact,
		Registerer:    registry,
		Logger:        log,
		Hooks:         hooks,
		OnReady:       func() { log.Info("delivering", "lanes", len(sending), "version", with.Version) },
		OnShutdown:    func() { log.Info("stopped: everything sent is settled") },
	})
	if err != nil {
		return err
	}
	reconcilers, err := accounts.reconcilers(c, pool, registry)
	if err != nil {
		return err
	}
	countUsage, err := accounts.usage(ctx, c, laneModes(sending), pool, r, registry)
	if err != nil {
		return err
	}
	billing, err := accounts.calendar(c, pool, r.Relays, registry)
	if err != nil {
		return err
	}
	atHome := func() bool { h := r.Status().Home; return h.Kind != "" && !h.Away }
	old := newRemover(c, pool, atHome, log, registry)
	invoices, err := accounts.invoices(pool, atHome, registry)
	if err != nil {
		return err
	}
	if with.Once {
		defer closeLanes(sending, log)
		defer old.round(ctx)
		return once(ctx, r, pool, log, invoices.round, billing.learnOnce, billing.repeat, countUsage.Once, subscribed.once)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	pages, err := consoleOfRelay(ctx, with)
	if err != nil {
		return err
	}
	defer pages.close()
	listener, err := listen(c.HTTP.Listen, r, registry, log)
	if err != nil {
		return err
	}
	if listener.server != nil {
		listener.server.Handler = with.Guard(listener.server.Handler)
	}
	webhooks, err := accounts.webhooks(c, pool)
	if err != nil {
		listener.close()
		return err
	}
	events, err := listenForEvents(c, pool, registry, log, with.Guard)
	if err != nil {
		webhooks.close()
		listener.close()
		return err
	}
	watching, endWatch := context.WithCancel(ctx)
	var beside crash.Group
	problems := func() []monitor.Problem { return append(accounts.problems(), *old.problems.Load()...) }
	beside.Go(func() { record(watching, c, pool, r, countUsage, reconcilers, problems, log) })
	beside.Go(func() { accounts.watch(watching) })
	beside.Go(func() { reconcileAll(watching, reconcilers) })
	beside.Go(func() { billing.Run(watching) })
	beside.Go(func() { invoices.run(watching) })
	beside.Go(func() { old.run(watching) })
	beside.Go(func() { countUsage.Run(watching) })
	beside.Go(func() { subscribed.run(watching, r.Position) })
	beside.Go(func() { serve(listener, c.HTTP.Listen, stop) })
	beside.Go(func() { serve(webhooks, c.HTTP.Webhooks, stop) })
	beside.Go(func() { serve(&events.listener, c.Usage.Ingest.Listen, stop) })
	beside.Go(func() { pages.beside(watching, log) })
	err = r.Run(ctx)
	closeLanes(sending, log)
	endWatch()
	events.close()
	webhooks.close()
	listener.close()
	beside.Wait()
	if cause := context.Cause(ctx); err == nil && !errors.Is(cause, context.Canceled) {
		err = cause
	}
	return err
}

// serve serves a listener. If that fails, it stops the relay.
func serve(l *listener, address string, stop context.CancelCauseFunc) {
	if err := l.serve(); err != nil {
		stop(fmt.Errorf("serve %s: %w", address, err))
	}
}

// exporters returns an exporter for each configured lane.
func exporters(c *config.Config, accounts *stripeLanes, db *connect.Pool, log *slog.Logger) ([]relay.LaneConfig, error) {
	var sending []relay.LaneConfig
	for name, lane := range c.Lanes {
		var made exporter.Exporter
		var err error
		if s, ok := lane.Settings.(*stripe.Settings); ok { // its account is watched too
			made, err = accounts.add(name, s)
		} else {
			made, err = lanes.New(c, name, log)
		}
		if err != nil {
			return nil, err
		}
		sending = append(sending, relay.LaneConfig{Name: name, Exporter: made, Order: lane.Order, Type: lane.Type, Horizon: lane.Horizon, History: lane.History,
			Reconcile: lanes.OldItems(c, db)})
	}
	slices.SortFunc(sending, func(x, y relay.LaneConfig) int { return strings.Compare(x.Name, y.Name) })
	return sending, nil
}
