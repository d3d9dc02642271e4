package daemon

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/base/walend"
	"github.com/weir-relay/weir/internal/core/fanout"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/core/metric"
	"github.com/weir-relay/weir/relay"
)

// site is a database that this process serves. Sites share only the providers' accounts, so none waits for another.
type site struct {
	*shards.Database
	alone    bool // the process serves no other, and ends if this one fails
	with     Config
	log      *slog.Logger
	accounts *billingLanes
	brokers  brokers
	sending  []relay.LaneConfig
	hooks    relay.Hooks
	registry *prometheus.Registry // of the process
	servers  *walend.Servers      // likewise

	now atomic.Pointer[state]
}

// state is how far a site has come: it has a relay, or says why not.
type state struct {
	relay   *relay.Relay
	work    *work
	metrics prometheus.Gatherer // nil if they are in the process's registry
	err     error
}

// work is the relay of a site, with everything that runs beside it. Each part adds itself to the lists.
type work struct {
	*site
	relay   *relay.Relay
	metrics metric.Set
	jobs    []job.Job
	loops   []func(context.Context)       // keep their own pace
	enqueue []func(context.Context) error // what weir run --once calls before it sends, in this order

	run, once func(context.Context) error // call either, one time
}

// atHome reports whether the database is known not to be a copy.
func (w *work) atHome() bool {
	h := w.relay.Status().Home
	return h.Kind != "" && !h.Away
}

// sites are all that a process serves, at least one.
type sites []*site

func newSites(with Config, accounts *billingLanes, hooks relay.Hooks, registry *prometheus.Registry) (served sites, _ error) {
	labels := with.Settings.Served()
	servers := &walend.Servers{}
	for _, d := range with.All {
		if d.Label != "" && !slices.Contains(labels, d.Label) {
			continue
		}
		s := &site{Database: d, alone: len(labels) <= 1, with: with, accounts: accounts.on(d), hooks: hooks, registry: registry, servers: servers}
		s.log = s.accounts.log
		s.now.Store(&state{err: errors.New("the relay hasn't reached the database yet")})
		served = append(served, s)
		if err := s.openLanes(); err != nil {
			served.close()
			return nil, err
		}
		s.labelled(registry).MustRegister(metric.Scraped(func(m metric.Scrape) {
			m.Value("database_up", metric.Flag(cmp.Or(s.ready(), s.health()) == nil),
				"Whether the relay has started its work in the database, and is healthy there: 1 or 0.")
		}))
	}
	return served, nil
}

// openLanes makes an exporter for each configured lane.
func (s *site) openLanes() error {
	for name := range sorted.Map(s.Settings.Lanes) {
		made, err := s.accounts.sender(name, s.Pool)
		if err != nil {
			return err
		}
		lane := s.Settings.Lanes[name]
		s.sending = append(s.sending, relay.LaneConfig{Name: name, Exporter: made, Order: lane.Order, Type: lane.Type, Horizon: lane.Horizon, History: lane.History,
			Reconcile: lanes.OldItems(s.Settings, s.Pool, s.with.All), LeavesOld: !servesFirst(s.with.Settings)})
	}
	return nil
}

// labelled returns a registerer that gives metrics the database's label, if it has one.
func (s *site) labelled(registry prometheus.Registerer) prometheus.Registerer {
	if s.Label == "" {
		return registry
	}
	return prometheus.WrapRegistererWith(prometheus.Labels{"database": s.Label}, registry)
}

// prepare checks the database and makes its relay, unless that is done.
func (s *site) prepare(ctx context.Context) error {
	if s.now.Load().relay != nil {
		return nil
	}
	next, registry := &state{}, s.registry
	if !s.alone { // each try registers them anew
		registry = prometheus.NewRegistry()
		next.metrics = registry
	}
	if next.work, next.err = s.newWork(ctx, s.labelled(registry)); next.err != nil {
		s.now.Store(&state{err: next.err})
		return next.err
	}
	next.relay = next.work.relay
	s.now.Store(next)
	return nil
}

// once sends what is due, and returns.
func (s *site) once(ctx context.Context) error {
	if err := s.prepare(ctx); err != nil {
		return err
	}
	return s.now.Load().work.once(ctx)
}

// startAgain is the pause before a site is tried again that a person has to fix, such as one without weir's schema.
const startAgain = 5 * time.Second

// run works until ctx ends. What would end a process with one database only pauses this site.
func (s *site) run(ctx context.Context) error {
	for said := ""; ; {
		err := s.prepare(ctx)
		if err == nil {
			if err = s.now.Load().work.run(ctx); ctx.Err() != nil || s.alone {
				return err
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		s.now.Store(&state{err: err})
		if err.Error() != said {
			said = err.Error()
			s.log.Error("nothing is sent from this database; the others go on", "error", err, "retry_every", startAgain)
		}
		if wait.For(ctx, startAgain) != nil {
			return nil
		}
	}
}

func (s *site) health() error {
	now := s.now.Load()
	if now.relay == nil {
		return now.err
	}
	return now.relay.Health()
}

func (s *site) ready() error {
	now := s.now.Load()
	if now.relay == nil {
		return now.err
	}
	return now.relay.Ready()
}

// each calls do for all sites at once, and returns all errors.
func (served sites) each(ctx context.Context, do func(*site, context.Context) error) error {
	return fanout.All(ctx, served, fanout.Limits{AtOnce: len(served)}, func(ctx context.Context, _ int, s *site) error {
		return s.Wrap(do(s, ctx))
	})
}

// close closes the connections of the lanes' exporters.
func (served sites) close() {
	_ = served.each(context.Background(), func(s *site, _ context.Context) error {
		for _, lane := range s.sending {
			if err := exporter.Close(lane.Exporter); err != nil {
				s.log.Warn("the lane's connections couldn't be closed in order", "lane", lane.Name, "error", err)
			}
		}
		return nil
	})
}

// servesFirst reports whether a process with these settings is the comparing relay. No other reads the provider's sums.
func servesFirst(c *config.Config) bool {
	return !c.Several() || slices.Contains(c.Served(), c.Labels()[0])
}
