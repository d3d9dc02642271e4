package daemon

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/relay"
)

// countUsage adds what counts the rows of weir.usage. Without meters, it only watches for usage that no relay counts.
func (w *work) countUsage(recorder *monitor.Recorder, polled *polledPosition, streamed chan struct{}, lag *sourceLag) {
	c := w.Settings
	plans := func() []count.Plan { return count.Plans(w.relay.Relays()) }
	if len(c.Usage.Meters) == 0 {
		u := &uncounted{db: w.Pool, plans: plans, log: w.log, holdLevels: levelHolder(w.Pool)}
		w.metrics.Add(metric.Scraped(func(m metric.Scrape) { usageFails(m, u.found.Load()) }))
		w.jobs = append(w.jobs, job.Job{Name: "uncounted", First: uncountedFirst, Every: uncountedEvery, Run: u.look})
		w.enqueue = append(w.enqueue, u.once)
		return
	}
	counter := &count.Counter{
		DB: w.Pool, Modes: laneModes(w.sending), Plans: plans,
		Interval: c.Usage.Interval, Keep: c.Usage.Keep, KeepWindows: c.Usage.KeepWindows, Logger: w.log,
	}
	counter.Admit = func(ctx context.Context) ([]string, error) {
		err := w.doubtMeters(ctx)
		return w.doubts.get().names, err
	}
	answers := c.MeterAnswers()
	counter.Answers = func() store.Answers {
		current := answers
		current.Misdirected = w.doubts.get().held
		return current
	}
	counter.Position = func() uint64 { return cmp.Or(w.relay.Position(), polled.get()) }
	counter.Moved = polled.moved
	counter.Streamed = streamed
	counter.Sparing = time.Hour
	counter.Flushing = w.flushing
	for _, m := range c.Usage.Meters {
		if m.SendsEarly() {
			lag.counter = counter
			lag.inWindows.lanes = append(lag.inWindows.lanes, m.Lane)
		}
	}
	w.followPayers(counter)
	if len(c.Usage.Tables) > 0 {
		w.keepTables(counter)
		w.compareTables()
	}
	once := counter.Once
	if c.Several() {
		counter.Sparing = 30 * c.Usage.Interval // there, only a pass reads who pays
		counter.Label = c.Label()
		once = w.compareTenants(counter)
	}
	recorder.Usage = counter.Status
	w.metrics.Add(usageMetrics(counter.Status))
	w.loops = append(w.loops, counter.Run)
	w.enqueue = append(w.enqueue, once)
}

// compareTables adds the comparison of followed tables with what their rows were billed.
func (w *work) compareTables() {
	const failure = "weir can't compare the rows of followed tables with the usage that it has billed for them"
	comparer := &follow.Comparer{DB: w.Pool, Config: w.Settings.Usage.Comparison}
	w.jobs = append(w.jobs, job.Job{
		Name:    "comparison",
		Failure: failure,
		Problem: follow.ComparisonFails,
		First:   5 * time.Second, // the upkeep measures the changes that wait, whose rows would be skipped
		Every:   time.Minute,
		Run:     comparer.RunIfDue,
	})
	w.enqueue = append(w.enqueue, func(ctx context.Context) error {
		if err := comparer.Once(ctx); err != nil { // a check must not keep usage from being sent
			w.log.Warn(failure, "error", err)
		}
		return nil
	})
}

// uncounted watches for usage that no relay counts: a deploy may have lost the section usage.meters.
type uncounted struct {
	db    store.Queryer
	plans func() []count.Plan
	log   *slog.Logger
	found atomic.Bool

	holdLevels func(context.Context, []count.Plan) // may be nil
}

// levelHolder returns what holds the levels of meters that no relay has, for a relay without a counter. That bills no
// levels anyway, but a person has to be asked. It writes if the relays have changed. Once it has held any levels, it also
// does so each hour, since weir run --once may have resumed them.
func levelHolder(db store.DB) func(context.Context, []count.Plan) {
	var noted []count.Plan
	var at time.Time
	var hasHeld bool
	same := func(a, b count.Plan) bool { return a.Relay == b.Relay && bytes.Equal(a.Meters, b.Meters) }
	return func(ctx context.Context, plans []count.Plan) {
		if slices.EqualFunc(plans, noted, same) && (!hasHeld || time.Since(at) < time.Hour) {
			return
		}
		// The role need not write meters. After another error, the next look tries again.
		if held, err := count.NotePlans(ctx, db, plans, false); err == nil || pgerr.Missing(err) {
			hasHeld = hasHeld || len(held) > 0
			noted = plans
			at = time.Now()
		}
	}
}

// A deploy may start the relay that counts after this one, so the first look comes after a while.
const (
	uncountedFirst = 30 * time.Second
	uncountedEvery = 5 * time.Minute
)

// once looks now, and returns an error if it finds any.
func (u *uncounted) once(ctx context.Context) error {
	if u.look(ctx) == nil && u.found.Load() {
		return errors.New("raw usage isn't billed: add usage.meters to the configuration")
	}
	return nil
}

func (u *uncounted) look(ctx context.Context) error {
	plans := u.plans()
	if plans == nil {
		return job.ErrNotDue // the other relays aren't known now
	}
	if u.holdLevels != nil {
		u.holdLevels(ctx, plans)
	}
	found, err := count.Uncounted(ctx, u.db, plans)
	if err != nil {
		return job.ErrUnfinished // the role need not read usage
	}
	if found && !u.found.Load() {
		u.log.Error("raw usage isn't billed: no relay counts it", "hint", "add usage.meters to the configuration of a relay",
			"problem", count.NoMeters.Code)
	}
	u.found.Store(found)
	return nil
}

// usageFails gives the metric that says whether usage waits because something is wrong.
func usageFails(m metric.Scrape, fails bool) {
	m.Value("usage_failing", metric.Flag(fails),
		"Whether raw usage isn't counted, because of an error or because no relay has meters: 1 or 0.")
}

// laneModes returns live or test for each lane that sends the items of one mode only.
func laneModes(sending []relay.LaneConfig) map[string]string {
	modes := map[string]string{}
	for _, l := range sending {
		if e, ok := l.Exporter.(exporter.Scoped); ok && e.Scope().Mode != "" {
			modes[l.Name] = e.Scope().Mode
		}
	}
	return modes
}

// describeMeters returns what the configuration says about the meters of raw usage.
func describeMeters(c *config.Config, modes map[string]string) json.RawMessage {
	meters, addresses := maps.Clone(c.Usage.Meters), map[string]count.Address{}
	for name := range c.Lanes { // those without a mode take any
		a := c.Account(name)
		addresses[name] = count.Address{Account: a.ID, Mode: cmp.Or(modes[name], "test"), MappingVersion: a.MappingVersion}
	}
	for name, m := range meters {
		if c.Promises(m.Lane).LimitsSeries {
			m.MaxSeries = cmp.Or(m.MaxSeries, count.StripeSeries)
		}
		m.KeepsRepeat = c.KeepsRepeat(name)
		meters[name] = m
	}
	return count.Describe(meters, addresses)
}

// usageMetrics returns the metrics of a counter.
func usageMetrics(status func() count.Status) metric.Scraped {
	started := time.Now()
	return func(m metric.Scrape) {
		s := status()
		usageFails(m, s.Error != "")
		m.Value("usage_rows_total", float64(s.Rows),
			"Rows of weir.usage that this relay has counted.")
		m.Value("usage_items_total", float64(s.Items),
			"Items that this relay has enqueued for windows.")
		m.Value("usage_cut_seconds", s.Took.Seconds(),
			"Duration of the latest round of counting that found something to do.")
		m.Value("usage_lag_seconds", min(time.Since(s.CountedAt), time.Since(started)).Seconds(),
			"Time since this relay last knew all usage to be counted, or since its start. Take the minimum over relays.")
		known := m.If(s.Known)
		known.Value("usage_held_windows", float64(s.Held),
			"Windows that aren't billed for a reason that a person can fix. weir usage status says which.")
		known.Value("usage_items_in_doubt", float64(s.InDoubt),
			"Items of windows that the destination may have from before a failover, with other values. The provider's sums or a person resolve them.")
		known.Value("usage_meter_differences", float64(len(s.Differences)),
			"Meters for which a living relay has other settings than those in force, counted for each relay. weir usage status names them.")
		known.Value("usage_open_windows", float64(s.Open),
			"Windows that have usage to bill later: one for each series that is in use.")
		known.Value("usage_drift", metric.Flag(s.Drift),
			"Whether rows of raw usage differ from what was counted: 1 or 0. weir usage status says where.")
	}
}
