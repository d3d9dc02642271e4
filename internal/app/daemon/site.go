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
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/base/walend"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/host"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/relay"
)

// process is what the databases of one weir run share.
type process struct {
	Config
	served   sites
	accounts *billingLanes
	brokers  brokers
	logged   logHistory
	hooks    relay.Hooks
	servers  walend.Servers
	beside   crash.Group // what runs beside the relays
}

// site is a database that this process serves. Sites share only the providers' accounts, so none waits for another.
type site struct {
	*shards.Database
	alone    bool // the process serves no other, and ends if this one fails
	with     *process
	log      *slog.Logger
	outage   *outageWatch
	accounts *billingLanes
	sending  []relay.LaneConfig
	ties     map[string]host.Lane // of each of those

	now atomic.Pointer[state]

	standstill standstill // of the stream
}

// state is how far a site has come: it has a relay, or says why not.
type state struct {
	relay    *relay.Relay
	run      func(context.Context) error // runs the relay and all beside it; call it once
	gatherer prometheus.Gatherer         // nil if its metrics are in the process's registry
	err      error
	waits    *relay.Trouble // why the relay doesn't run yet, or nil
}

// status returns that of the relay, which must exist.
func (s *state) status() relay.Status {
	status := s.relay.Status()
	if s.waits != nil {
		status.Troubles = append(status.Troubles, *s.waits)
	}
	return status
}

// work is the relay of a site, with everything that runs beside it. Each part adds itself to the lists.
type work struct {
	*site
	state
	metrics metric.Set
	jobs    []job.Job
	loops   []func(context.Context)       // keep their own pace
	enqueue []func(context.Context) error // what weir run --once calls before it sends, in this order

	flushing      chan struct{} // wakes the calendar, since a flush may wait for subscriptions
	schemaChecked bool
	doubts        latest[meterDoubts]
	learners      []*periods.Learner // of the lanes that have meters
}

// atHome reports whether the database is known not to be a copy.
func (w *work) atHome() bool {
	h := w.relay.Status().Home
	return h.Kind != "" && !h.Away
}

// sites are all that a process serves, at least one.
type sites []*site

// openSites makes the sites. Close them even if it fails.
func (p *process) openSites() error {
	labels := p.Settings.Served()
	for _, d := range p.All {
		if d.Label != "" && !slices.Contains(labels, d.Label) {
			continue
		}
		s := &site{Database: d, alone: len(labels) <= 1, with: p, accounts: p.accounts.on(d)}
		ping := func(ctx context.Context) error {
			urls := d.Settings.Database
			return askBehindPooler(ctx, pingDatabase(ctx, d), urls.URL.Reveal(), urls.ReplicationURL.Reveal())
		}
		s.outage = newOutageWatch(s.accounts.log, ping, s.blocked)
		s.log = s.outage.logger()
		s.now.Store(&state{err: errors.New("the relay hasn't reached the database yet")})
		p.served = append(p.served, s)
		if err := s.openLanes(); err != nil {
			return err
		}
		s.labelled(p.registry).MustRegister(metric.Scraped(func(m metric.Scrape) {
			down := cmp.Or(s.check((*relay.Relay).Ready), s.check((*relay.Relay).Health))
			m.Value("database_up", metric.Flag(down == nil),
				"Whether the relay has started its work in the database, and is healthy there: 1 or 0.")
			s.outage.scrape(m)
		}))
	}
	return nil
}

// openLanes makes an exporter for each configured lane.
func (s *site) openLanes() error {
	s.ties = map[string]host.Lane{}
	for name := range sorted.Map(s.Settings.Lanes) {
		made, err := s.accounts.sender(name, s.Pool)
		if err != nil {
			return err
		}
		lane := s.Settings.Lanes[name]
		s.sending = append(s.sending, relay.LaneConfig{Name: name, Exporter: made, Order: lane.Order, Type: lane.Type, Horizon: lane.Horizon, History: lane.History,
			Bills: s.Settings.CarriesUsage(name) && !s.Settings.Bills(name), // a provider's type says so already
		})
		s.ties[name] = host.Lane{Sums: lanes.OldItems(s.Settings, made, s.Pool, s.with.All), LeavesOld: !servesFirst(s.with.Settings)}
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
	var own prometheus.Gatherer
	registry := s.with.registry
	if !s.alone { // each try registers them anew
		registry = prometheus.NewRegistry()
		own = registry
	}
	w, err := s.newWork(ctx, s.labelled(registry))
	if err != nil {
		return err
	}
	w.gatherer = own
	s.now.Store(&w.state)
	return nil
}

// attempt prepares the site, and runs its relay.
func (s *site) attempt(ctx context.Context) error {
	if err := s.prepare(ctx); err != nil {
		return err
	}
	return s.now.Load().run(ctx)
}

// startAgain is the pause before a site is tried again that a person has to fix, such as one without weir's schema.
const startAgain = 5 * time.Second

// run works until ctx ends. What would end a process with one database only pauses this site.
func (s *site) run(ctx context.Context) error {
	var beside crash.Group
	defer beside.Wait()
	watching, endWatch := context.WithCancel(ctx)
	defer endWatch()
	beside.Go(func() { s.outage.run(watching) })
	for said := ""; ; {
		err := s.prepare(ctx)
		if err == nil {
			if err = s.now.Load().run(ctx); ctx.Err() != nil || s.alone {
				return err
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		s.now.Store(&state{err: err})
		if err.Error() != said {
			said = err.Error()
			s.log.Error("nothing is sent from this database; the other databases go on", "error", err, "retry_every", startAgain)
		}
		if wait.For(ctx, startAgain) != nil {
			return nil
		}
	}
}

// blocked reports whether the site has no relay, or one whose work with the database fails.
func (s *site) blocked() bool {
	now := s.now.Load()
	return now.relay == nil || slices.ContainsFunc(now.status().Troubles, relay.Trouble.Blocks)
}

// check returns what ask says of the site's relay, or why there is none.
func (s *site) check(ask func(*relay.Relay) error) error {
	now := s.now.Load()
	if now.relay == nil {
		return now.err
	}
	if now.waits != nil {
		return errors.New(now.waits.String())
	}
	return ask(now.relay)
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
				s.log.Warn("the lane's connections couldn't be closed cleanly", "lane", lane.Name, "error", err)
			}
		}
		return nil
	})
}

// servesFirst reports whether a process with these settings is the comparing relay. No other reads the provider's sums.
func servesFirst(c *config.Config) bool {
	return !c.Several() || slices.Contains(c.Served(), c.Labels()[0])
}
