package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// work is the relay of one database, with everything that runs beside it. Call either run or once, one time.
type work struct {
	relay     *relay.Relay
	run, once func(context.Context) error
}

// newWork checks the database's schema, and joins the parts.
func (s *site) newWork(ctx context.Context, registry prometheus.Registerer) (*work, error) {
	c, pool, accounts, log, sending := s.Settings, s.Pool, s.accounts, s.accounts.log, s.sending
	if err := doctor.CheckSchema(ctx, pool, lanes.Afterwards(c), log); err != nil {
		return nil, err
	}
	subscribed := newSubscriptions(c.Subscriptions, pool, log)
	registry.MustRegister(subscribed)
	var stream *replication.Config // nil if switched off
	if c.Replication.Enabled {
		config := lanes.Replication(c, log)
		config.OnForeign = subscribed.wake
		stream = &config
	}
	r, err := relay.New(relay.Config{
		Pool:          pool,
		Replication:   stream,
		Policy:        c.Policy,
		Lanes:         sending,
		Home:          c.Home,
		Version:       s.with.Version,
		Meters:        accounts.meters(c, laneModes(sending)),
		Missing:       func(ctx context.Context) (string, error) { return doctor.Missing(ctx, pool) },
		Owner:         c.Relay.Owner,
		Servers:       s.servers,
		LeaderLag:     func(ctx context.Context) (time.Duration, error) { return monitor.LeaderLag(ctx, pool) },
		PollInterval:  c.Relay.PollInterval,
		SweepInterval: c.Relay.SweepInterval,
		Databases:     len(s.with.Settings.Served()),
		Grace:         c.Relay.ShutdownGrace,
		Redact:        c.Redact,
		Registerer:    registry,
		Logger:        log,
		Hooks:         s.hooks,
		OnReady:       func() { log.Info("delivering", "lanes", len(sending), "version", s.with.Version) },
		OnShutdown:    func() { log.Info("stopped: everything sent is settled") },
	})
	if err != nil {
		return nil, err
	}
	reconcilers, err := accounts.reconcilers(c, pool, registry)
	if err != nil {
		return nil, err
	}
	countUsage, err := accounts.usage(ctx, c, laneModes(sending), pool, r, registry)
	if err != nil {
		return nil, err
	}
	billing, err := accounts.calendar(c, pool, r.Relays, registry)
	if err != nil {
		return nil, err
	}
	atHome := func() bool { h := r.Status().Home; return h.Kind != "" && !h.Away }
	old := newRemover(c, pool, atHome, log, registry)
	invoices, err := accounts.invoices(pool, atHome, registry)
	if err != nil {
		return nil, err
	}
	runner := &job.Runner{Logger: log}
	recorder := s.recorder(r, countUsage, reconcilers)
	recorder.Problems = func() []health.Problem {
		return slices.Concat(accounts.problems(), s.brokers.problems(), old.problems(), runner.Problems())
	}
	jobs := slices.Concat(s.watchJobs(recorder.Changes, registry), billing.jobs(), invoices.jobs(), old.jobs(), subscribed.jobs())
	w := &work{relay: r}
	w.once = func(ctx context.Context) error {
		defer runner.Once(ctx, old.jobs()...)
		compare := func(ctx context.Context) (enqueued bool) {
			runner.Once(ctx, invoices.jobs()...)
			return invoices.carried
		}
		return once(ctx, r, pool, log, compare, billing.learnOnce, billing.repeat, countUsage.Once, subscribed.once)
	}
	w.run = func(ctx context.Context) error {
		ctx = connect.Patient(ctx, c.Several())
		var beside crash.Group
		defer beside.Wait()
		watching, endWatch := context.WithCancel(ctx)
		defer endWatch()
		beside.Go(func() { runner.Run(watching, jobs...) })
		beside.Go(func() { recorder.Run(watching) })
		beside.Go(func() { countUsage.Run(watching) })
		for _, reconciler := range reconcilers {
			beside.Go(func() { reconciler.Run(watching) })
		}
		for _, follower := range subscribed.followers {
			beside.Go(func() { follower.Run(watching, r.Position) })
		}
		return r.Run(ctx)
	}
	return w, nil
}
