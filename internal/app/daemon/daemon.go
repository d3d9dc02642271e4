// Package daemon implements weir run: a relay for each database, their reconcilers, and the listeners.
package daemon

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/core/metric"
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
	Checks   []monitor.Check                 // of the features

	registry *prometheus.Registry // takes the metrics; only tests set it
}

// Run runs a relay for each database that it serves, their reconcilers, and the listeners until ctx ends.
func Run(ctx context.Context, with Config) error {
	c, log := with.Settings, with.Logger
	for _, warning := range c.Warnings() {
		log.Warn(warning)
	}
	registry := cmp.Or(with.registry, prometheus.NewRegistry())
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	registry.MustRegister(metric.Scraped(with.scrape))
	accounts := newBillingLanes(c, with.All, log, registry)
	if err := accounts.open(); err != nil {
		return err
	}
	hooks, stopTracing, err := startTracing(with)
	if err != nil {
		return err
	}
	defer stopTracing()
	served, err := newSites(with, accounts, hooks, registry)
	if err != nil {
		return err
	}
	defer served.close()
	rates := shareRates(served, len(with.All))
	if only := served[0]; only.alone { // somebody is watching the start, and should hear of mistakes at once
		if err := only.prepare(ctx); err != nil {
			return err
		}
	}
	if err := accounts.inspect(ctx); err != nil {
		return err
	}
	brokers := newBrokers(served[0].sending, log)
	for _, s := range served {
		s.brokers = brokers
	}
	var beside crash.Group
	defer beside.Wait()
	watching, endWatch := context.WithCancel(ctx)
	defer endWatch()
	beside.Go(func() { job.Run(watching, log, rates.jobs()...) })
	if with.Once {
		brokers.once(ctx)
		return served.each(ctx, (*site).once)
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	pages, err := consoleOfRelay(ctx, with)
	if err != nil {
		return err
	}
	defer pages.close()
	status, err := listen(c.HTTP.Listen, served, registry, log)
	if err != nil {
		return err
	}
	defer status.close()
	if status.server != nil {
		status.server.Handler = with.Guard(status.server.Handler)
	}
	first := with.All[0]
	webhooks, err := accounts.on(first).webhooks(first.Settings)
	if err != nil {
		return err
	}
	defer webhooks.close()
	recording, endRecording := context.WithCancel(context.Background()) // open requests finish first
	defer endRecording()
	events, err := listenForEvents(recording, with, served, &beside)
	if err != nil {
		return err
	}
	defer events.close()
	beside.Go(func() { job.Run(watching, log, append(accounts.jobs(), brokers.jobs()...)...) })
	for _, l := range []*listener{status, webhooks, events} {
		beside.Go(func() {
			if err := l.serve(); err != nil {
				stop(err)
			}
		})
	}
	beside.Go(func() { pages.beside(watching, log) })
	err = served.each(ctx, (*site).run)
	if cause := context.Cause(ctx); err == nil && !errors.Is(cause, context.Canceled) {
		err = cause
	}
	return err
}
