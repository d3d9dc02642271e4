package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/inbox"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/fromstripe/reports"
	"github.com/weir-relay/weir/internal/billing/ingest"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/internal/delivery/retention"
)

// remover removes the rows that the settings say are old enough.
type remover struct {
	*work
	store purge.Store
	lanes []*removingLane

	// What the database says of the lanes is read once in each retention.interval.
	readAt  time.Time
	unasked []string

	stuck latest[[]problem.Case] // lanes whose old items the latest round has left

	removed              *prometheus.CounterVec
	failing, unconfirmed *prometheus.GaugeVec
}

// removingLane is a lane with its schedule.
type removingLane struct {
	retention.Lane
	dueAt   time.Time
	failure error     // of the latest try
	staying time.Time // since when unconfirmed items stay; zero if none do
}

func (w *work) remover() *remover {
	r := &remover{
		work:  w,
		store: purge.Store{DB: w.Pool},
		removed: w.metrics.Counter("retention_removed_total",
			"Rows that this relay has removed because of their age.",
			"table"),
		failing: w.metrics.Gauge("retention_failing",
			"1 if this relay's last try to remove old rows failed.",
			"table"),
		unconfirmed: w.metrics.Gauge("retention_unconfirmed_items",
			"Items that are older than their lane keeps them, and stay because nothing has confirmed them. Counted 10,000 items at a time.",
			"exporter"),
	}
	for _, rule := range w.Settings.Removals() {
		r.lanes = append(r.lanes, &removingLane{
			Store: r.store, Rule: rule, Interval: w.Settings.Retention.Interval,
		})
	}
	return r
}

// jobs returns a job for each table, so that one that fails doesn't hold up the others.
func (r *remover) jobs() []job.Job {
	var lock sync.Mutex
	from := func(table string, remove func(context.Context) (int64, error)) job.Job {
		var unreported int64
		var reportedAt time.Time
		return job.Job{
			Name:    "retention/" + table,
			Failure: "old rows of " + table + " aren't removed",
			Problem: retention.Failing,
			Grace:   retention.Grace,
			Every:   r.Settings.Retention.Interval,
			Ready:   r.ready,
			Lock:    &lock,
			Run: func(ctx context.Context) error {
				removed, err := remove(ctx)
				r.failing.WithLabelValues(table).Set(metric.Flag(err != nil && ctx.Err() == nil))
				r.removed.WithLabelValues(table).Add(float64(removed))
				unreported += removed
				if unreported > 0 && time.Since(reportedAt) >= r.Settings.Retention.Interval {
					r.log.Info("removed old rows", "table", table, "rows", unreported)
					text := fmt.Sprintf("Retention removed old rows of `%s`: %d.", table, unreported)
					unreported = 0
					reportedAt = time.Now()
					// The log has it too.
					_ = monitor.Note(ctx, r.Pool,
						monitor.Event{Kind: "retention", Text: text, By: r.Settings.Relay.Owner})
				}
				return err
			},
		}
	}
	items := from("items", r.items)
	items.Pause = r.untilDue
	return []job.Job{
		from("inbox", r.messages),
		from("usage_events", func(ctx context.Context) (int64, error) {
			return ingest.Forget(ctx, r.Pool, r.Settings.Usage.DedupeWindow)
		}),
		from("attempts", func(ctx context.Context) (int64, error) {
			return retention.Attempts(ctx, r.store, r.Settings.Retention.History)
		}),
		items,
		{
			Name:    "retention/packs",
			Failure: "old items aren't packed to save disk space",
			Problem: retention.Failing,
			Grace:   retention.Grace,
			Every:   r.Settings.Retention.Interval,
			Ready:   r.ready,
			Run:     r.pack,
		},
	}
}

// pack packs the finished items of the lanes that bill.
func (r *remover) pack(ctx context.Context) (failed error) {
	for name := range sorted.Map(r.Settings.Lanes) {
		if !r.Settings.Bills(name) {
			continue
		}
		packed, err := retention.Pack(ctx, r.Pool, name)
		if packed > 0 {
			r.log.Info("packed old items", "exporter", name, "items", packed)
		}
		failed = errors.Join(failed, err)
	}
	r.failing.WithLabelValues("packs").Set(metric.Flag(failed != nil && ctx.Err() == nil))
	return failed
}

// ready reports whether rows may be removed: not in a copy, which somebody may have restored for the sake of its old
// rows. There, what earlier rounds have found is forgotten.
func (r *remover) ready() bool {
	if r.atHome() {
		return true
	}
	r.unconfirmed.Reset()
	r.stuck.set(nil)
	return false
}

func (r *remover) problems() []problem.Case {
	all := slices.Clone(r.stuck.get())
	for i, p := range all {
		if time.Since(*p.Since) < retention.Grace {
			all[i].Set(problem.Warning)
		}
	}
	return all
}

func (r *remover) items(ctx context.Context) (removed int64, failed error) {
	if len(r.lanes) == 0 {
		return 0, nil
	}
	if err := r.readLanes(ctx); err != nil {
		return 0, err
	}
	var stuck []problem.Case
	for _, l := range r.lanes {
		if slices.Contains(r.unasked, l.Rule.Lane) {
			continue
		}
		if !time.Now().Before(l.dueAt) {
			removed += r.removeFrom(ctx, l)
		}
		failed = errors.Join(failed, l.failure)
		if l.Unconfirmed == 0 {
			l.staying = time.Time{}
			continue
		}
		l.staying = cmp.Or(l.staying, time.Now())
		p := retention.Unconfirmed.New(
			"run `weir reconcile list` to see which hours differ; `weir retention` shows the lane's rule",
			"old items of lane %s aren't removed, since no invoice or provider's sum has confirmed them", l.Rule.Lane)
		p.Since = new(l.staying)
		stuck = append(stuck, p)
	}
	r.stuck.set(stuck)
	return removed, failed
}

// readLanes finds the lanes that must keep their items, or their identities, whatever the settings say.
func (r *remover) readLanes(ctx context.Context) error {
	if time.Since(r.readAt) < r.Settings.Retention.Interval {
		return nil
	}
	r.readAt = time.Time{}
	_, unasked, err := r.Settings.RemovalsIn(ctx, r.Pool)
	if err != nil {
		return err
	}
	for _, l := range r.lanes {
		forgets := r.Settings.Lanes[l.Rule.Lane].ForgetIdentities
		if !forgets && !l.Rule.Accepted {
			continue
		}
		purposes, err := purpose.Read(ctx, r.Pool, r.Settings)
		if err != nil {
			return err
		}
		l.Rule.ForgetIdentities = forgets && purposes[l.Rule.Lane].OnlyMessages()
		l.Store.MessageLanes = purposes.MessageLanes()
	}
	r.unasked = unasked
	r.readAt = time.Now()
	return nil
}

// removeFrom removes the old items of a lane, and sets when that is due again.
func (r *remover) removeFrom(ctx context.Context, l *removingLane) (removed int64) {
	name := l.Rule.Lane
	removed, l.failure = l.Remove(ctx)
	pause := l.Pause()
	if l.failure != nil {
		r.unconfirmed.DeleteLabelValues(name)
		pause = min(l.Interval, time.Minute)
	} else {
		r.unconfirmed.WithLabelValues(name).Set(float64(l.Unconfirmed))
	}
	l.dueAt = time.Now().Add(pause)
	return removed
}

// untilDue returns the time until the next lane is due.
func (r *remover) untilDue() time.Duration {
	pause := r.Settings.Retention.Interval
	if r.readAt.IsZero() { // the job has failed, and its runner chooses when to try again
		return pause
	}
	for _, l := range r.lanes {
		if !slices.Contains(r.unasked, l.Rule.Lane) {
			pause = min(pause, time.Until(l.dueAt))
		}
	}
	return pause
}

// messages removes old records of the consumers in the settings, and of weir's own.
func (r *remover) messages(ctx context.Context) (removed int64, failed error) {
	var own config.Consumer
	own.SetDefaults()
	consumers := map[string]config.Consumer{}
	for name, lane := range r.Settings.Lanes {
		if provider.Of(lane.Type).Reports && lanes.Afterwards(r.Settings) {
			consumers[reports.Consumer(name)] = own
		}
	}
	maps.Copy(consumers, r.Settings.Inbox.Consumers)
	for name, consumer := range consumers {
		n, err := inbox.Forget(ctx, r.Pool, name, consumer.Keep)
		removed, failed = removed+n, errors.Join(failed, err)
	}
	return removed, failed
}
