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
	"github.com/weir-relay/weir/internal/app/console"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/delivery/job"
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
	Flush    bool                            // with Once: all usage is due now
	Features console.Features                // whose pages the console serves

	registry *prometheus.Registry // takes the metrics; only tests set it
}

// Run runs a relay for each database that it serves, their reconcilers, and the listeners until ctx ends.
func Run(ctx context.Context, with Config) error {
	c, log := with.Settings, with.Logger
	used := *c
	used.Replication.Enabled = c.Replication.Enabled && !with.Once // a single run opens no stream
	for _, warning := range used.Warnings() {
		log.Warn(warning)
	}
	p := &process{Config: with}
	log = p.logged.logger(log)
	p.registry = cmp.Or(p.registry, prometheus.NewRegistry())
	p.registry.MustRegister(metric.Scraped(p.scrape),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	p.accounts = newBillingLanes(c, log, p.registry)
	if err := p.accounts.open(); err != nil {
		return err
	}
	if c.Tracing.URL != "" {
		stop, err := p.startTracing()
		if err != nil {
			return err
		}
		defer stop()
	}
	err := p.openSites()
	defer p.served.close()
	if err != nil {
		return err
	}
	rates := p.shareRates()
	first := p.served[0]
	if first.alone { // somebody is watching the start, and should hear of mistakes at once
		if err := first.prepare(ctx); err != nil {
			return err
		}
	}
	if err := p.accounts.inspect(ctx); err != nil {
		return err
	}
	p.brokers = newBrokers(first.sending, log)
	defer p.beside.Wait()
	watching, endWatch := context.WithCancel(ctx)
	defer endWatch()
	p.beside.Go(func() { job.Run(watching, log, rates...) })
	if p.Once {
		p.brokers.once(ctx)
		return p.served.each(ctx, (*site).attempt)
	}
	return p.serve(watching)
}

// serve opens the listeners that the settings name, and runs the relays until ctx ends or a listener fails.
func (p *process) serve(ctx context.Context) error {
	c := p.Settings
	if c.HTTP.Console.Listen != "" {
		pages, err := consoleOfRelay(ctx, p.Config)
		if err != nil {
			return err
		}
		defer pages.close()
		p.beside.Go(func() {
			if err := pages.run(ctx); err != nil {
				p.Logger.Error("the console has stopped; items are still sent", "error", err,
					"hint", "run weir console, or restart the relay")
			}
		})
	}
	recording, endRecording := context.WithCancel(context.Background()) // open requests finish first
	defer endRecording()
	relaying, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	for _, one := range []struct {
		address string
		listen  func(string) (*listener, error)
	}{
		{c.HTTP.Listen, p.listen},
		{c.HTTP.Webhooks, p.listenForWebhooks},
		{c.Usage.Ingest.Listen, func(at string) (*listener, error) { return p.listenForEvents(recording, at) }},
	} {
		if one.address == "" {
			continue
		}
		l, err := one.listen(one.address)
		if err != nil {
			return err
		}
		defer l.close()
		p.beside.Go(func() { stop(l.serve()) })
	}
	p.beside.Go(func() { job.Run(ctx, p.Logger, append(p.accounts.jobs(), p.brokers.jobs()...)...) })
	err := p.served.each(relaying, (*site).run)
	if cause := context.Cause(relaying); err == nil && !errors.Is(cause, context.Canceled) {
		err = cause
	}
	return err
}
