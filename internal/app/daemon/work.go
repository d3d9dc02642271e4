package daemon

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/delivery/host"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// newWork checks the database's schema, and joins the parts.
func (s *site) newWork(ctx context.Context, registry prometheus.Registerer) (*work, error) {
	c, pool, accounts, log, sending := s.Settings, s.Pool, s.accounts, s.log, s.sending
	w := &work{site: s}
	if err := w.checkSchema(ctx); err != nil && !errors.Is(err, doctor.ErrUnchecked) {
		return nil, err
	}
	subscribed := newSubscriptions(c.Subscriptions, pool, log)
	streamed := make(chan struct{}, 1) // has a value if the stream's position has moved since the last was taken
	var stream *replication.Config     // nil if switched off
	if c.Replication.Enabled {
		config := lanes.Replication(c, log)
		subscribed.listen(&config)
		config.AllStandBy = s.standstill.since.get
		config.OnAdvance = func() { nudge(streamed) }
		stream = &config
	}
	polled := newPolledPosition(c.Relay.PollInterval, c.Usage.Interval)
	onPoll := func(position uint64) {
		polled.set(position)
		subscribed.polled()
	}
	policy := c.Policy
	policy.MaxAttemptsSet = c.Origin("policy.max_attempts").Kind != ""
	lag := newSourceLag(c.Subscriptions, pool, subscribed)
	relaying := relay.Config{
		Pool:          pool,
		Replication:   stream,
		Policy:        policy,
		Lanes:         sending,
		Home:          c.Home,
		Version:       s.with.Version,
		Owner:         c.Relay.Owner,
		PollInterval:  c.Relay.PollInterval,
		SweepInterval: c.Relay.SweepInterval,
		Grace:         c.Relay.ShutdownGrace,
		Redact:        c.RedactResponse,
		Registerer:    registry,
		Logger:        log,
		Hooks:         s.with.hooks,
		OnReady:       func() { log.Info("delivering", "lanes", len(sending), "version", s.with.Version) },
		OnShutdown:    func() { log.Info("stopped: all outcomes are saved") },
	}
	*host.Of(&relaying) = host.Ties{
		Meters:    describeMeters(c, laneModes(sending)),
		NeedsHome: true,
		Missing:   func(ctx context.Context) (string, error) { return doctor.Missing(ctx, pool) },
		Servers:   &s.with.servers,
		LeaderLag: func(ctx context.Context) (time.Duration, error) { return monitor.LeaderLag(ctx, pool) },
		SourceLag: lag.byLane,
		Databases: len(s.with.Settings.Served()),
		OnPoll:    onPoll,
		Mailboxes: subscribed.mailboxes,
		Lanes:     s.ties,
	}
	r, err := relay.New(relaying)
	if err != nil {
		return nil, err
	}
	w.relay = r
	noteLanes := w.noteLanes()
	reconcilers, err := w.reconcile(registry)
	if err != nil {
		return nil, err
	}
	runner := &job.Runner{Logger: log, DB: pool}
	w.metrics.Add(jobMetrics(runner))
	recorder := w.record(reconcilers)
	w.keepCalendar()
	w.countUsage(recorder, polled, streamed, lag)
	w.follow(subscribed, polled)
	w.metrics.Add(metric.Scraped(lag.scrape))
	old := w.remover()
	invoices := w.invoiceKeepers(reconcilers)
	recorder.Problems = func() []problem.Case {
		return slices.Concat(accounts.problems(), s.with.brokers.problems(), old.problems(), subscribed.problems(), runner.Problems())
	}
	w.state.run = func(ctx context.Context) error {
		err := w.pass(ctx, w.checkSchema, w.doubtMeters, s.refuseOtherRoute, noteLanes)
		if ctx.Err() != nil && !s.with.Once {
			return nil // nothing was begun
		}
		if err != nil {
			return err
		}
		if len(accounts.lanes) > 0 {
			_, _ = w.readPeriods(ctx) // its job tries again, and reports an error
		}
		if s.with.Once {
			defer runner.Once(ctx, old.jobs()...)
			defer w.reconcileOnce(ctx, reconcilers)
			return w.drain(ctx, runner, invoices)
		}
		ctx = runner.Adopt(connect.Patient(ctx, c.Several()))
		var beside crash.Group
		defer beside.Wait()
		watching, endWatch := context.WithCancel(ctx)
		defer endWatch()
		beside.Go(func() { job.Run(watching, log, slices.Concat(w.jobs, invoices.jobs(), old.jobs())...) })
		for _, loop := range w.loops {
			beside.Go(func() { loop(watching) })
		}
		return r.Run(ctx)
	}
	return w, w.metrics.Register(registry)
}
