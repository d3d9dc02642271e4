package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/usage/count"
)

// usage returns the part of weir run that counts what producers insert into weir.usage. Without meters, it only watches
// for usage that no relay counts.
func (s *stripeLanes) usage(ctx context.Context, c *config.Config, modes map[string]string, pool *connect.Pool, r *relay.Relay, registry prometheus.Registerer) (worker, error) {
	plans := func() []count.Plan { return monitor.Plans(r.Relays()) }
	if len(c.Usage.Meters) == 0 {
		u := &uncounted{db: pool, plans: plans, log: s.log}
		registry.MustRegister(usageFails(u.found.Load))
		return u, nil
	}
	counter := &count.Counter{
		Cutter: count.Cutter{DB: pool, Modes: modes}, Plans: plans,
		Interval: c.Usage.Interval, Keep: c.Usage.Keep, KeepWindows: c.Usage.KeepWindows, Position: r.Position, Logger: s.log,
	}
	if c.Several() { // idle databases must cost little
		counter.Sparing = 30 * c.Usage.Interval
	}
	registry.MustRegister(usageMetrics(counter.Status)...)
	if c.Several() {
		counter.Label = c.Label()
		return s.listed(counter), nil
	}
	return counter, nil
}

// uncounted watches for usage that no relay counts: a deploy may have lost the section usage.meters.
type uncounted struct {
	db    count.Queryer
	plans func() []count.Plan
	log   *slog.Logger
	found atomic.Bool
}

// A deploy may start the relay that counts after this one, so the first look comes after a while.
const (
	uncountedFirst = 30 * time.Second
	uncountedEvery = 5 * time.Minute
)

// Run looks until ctx ends.
func (u *uncounted) Run(ctx context.Context) {
	job.Run(ctx, u.log, job.Job{First: uncountedFirst, Every: uncountedEvery, Run: job.Infallible(u.look)})
}

// Once looks now, and returns an error if it finds any.
func (u *uncounted) Once(ctx context.Context) error {
	if u.look(ctx); u.found.Load() {
		return errors.New("raw usage isn't billed: add usage.meters to the configuration")
	}
	return nil
}

func (u *uncounted) look(ctx context.Context) {
	plans := u.plans()
	if plans == nil {
		return // the other relays aren't known now
	}
	found, err := count.Uncounted(ctx, u.db, plans)
	if err != nil {
		return // the role need not read usage
	}
	if found && !u.found.Load() {
		u.log.Error("raw usage isn't billed: no relay counts it", "hint", "add usage.meters to the configuration of a relay")
	}
	u.found.Store(found)
}

// usageFails returns the metric that says whether usage waits because something is wrong.
func usageFails(fails func() bool) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Namespace: "weir", Subsystem: "usage", Name: "failing",
		Help: "Whether raw usage isn't counted, because of an error or because no relay has meters: 1 or 0.",
	}, func() float64 { return oneIf(fails()) })
}

func oneIf(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

// laneModes returns live or test for each lane that sends the items of one mode only.
func laneModes(sending []relay.LaneConfig) map[string]string {
	modes := map[string]string{}
	for _, l := range sending {
		if e, ok := l.Exporter.(exporter.Scoped); ok {
			if mode := e.Scope().Mode; mode != "" {
				modes[l.Name] = mode
			}
		}
	}
	return modes
}

// meters returns what the configuration says about the meters of raw usage.
func (s *stripeLanes) meters(c *config.Config, modes map[string]string) json.RawMessage {
	meters, addresses := maps.Clone(c.Usage.Meters), map[string]count.Address{}
	for name := range c.Lanes { // those without a mode take any
		addresses[name] = count.Address{Mode: cmp.Or(modes[name], "test"), MappingVersion: "1"}
	}
	for _, l := range s.lanes {
		addresses[l.name] = count.Address{Account: l.settings.Account, Mode: string(l.exporter.Mode()), MappingVersion: cmp.Or(l.settings.Mapping.Version, "1")}
		for name, m := range meters {
			if m.Lane == l.name {
				m.MaxSeries = cmp.Or(m.MaxSeries, count.StripeSeries)
				meters[name] = m
			}
		}
	}
	return count.Describe(meters, addresses)
}

// usageMetrics returns the metrics of a counter.
func usageMetrics(status func() count.Status) []prometheus.Collector {
	started := time.Now()
	known := func() bool { return status().Known }
	return []prometheus.Collector{
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Namespace: "weir", Subsystem: "usage", Name: "rows_total",
			Help: "Rows of weir.usage that this relay has counted.",
		}, func() float64 { return float64(status().Rows) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Namespace: "weir", Subsystem: "usage", Name: "items_total",
			Help: "Items that this relay has enqueued for windows.",
		}, func() float64 { return float64(status().Items) }),
		while{known, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "held_windows",
			Help: "Windows that aren't billed for a reason that a person can fix. weir usage status says which.",
		}, func() float64 { return float64(status().Held) })},
		while{known, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "items_in_doubt",
			Help: "Items of windows that the destination may have from before a failover, with other values. The provider's sums or a person settle them.",
		}, func() float64 { return float64(status().InDoubt) })},
		while{known, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "meter_differences",
			Help: "Meters for which a living relay has other settings than those in force, counted for each relay. weir usage status names them.",
		}, func() float64 { return float64(len(status().Differences)) })},
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "cut_seconds",
			Help: "Duration of the latest round of counting that found something to do.",
		}, func() float64 { return status().Took.Seconds() }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "lag_seconds",
			Help: "Time since this relay last knew all usage to be counted, or since its start. Take the minimum over relays.",
		}, func() float64 { return min(time.Since(status().CountedAt), time.Since(started)).Seconds() }),
		while{known, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "open_windows",
			Help: "Windows that have usage to bill later: one for each series that is in use.",
		}, func() float64 { return float64(status().Open) })},
		while{known, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "drift",
			Help: "Whether rows of raw usage differ from what was counted: 1 or 0. weir usage status says where.",
		}, func() float64 { return oneIf(status().Drift) })},
		usageFails(func() bool { return status().Error != "" }),
	}
}

// while is a metric that is absent unless its value is known.
type while struct {
	known func() bool
	prometheus.Collector
}

// Collect implements prometheus.Collector.
func (w while) Collect(to chan<- prometheus.Metric) {
	if w.known() {
		w.Collector.Collect(to)
	}
}
