package daemon

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// calendar is the part of weir run that learns billing periods, and repeats levels as periods begin.
type calendar struct {
	*work
	repeated []string // meters
	unread   []string // meters that keep their stored rule, until that is read
	interval time.Duration

	failing, conflicts *prometheus.GaugeVec
	given              time.Time // when the latest periods that it has seen came from another database
	learnAt, repeatAt  time.Time // when each is due
	unlearnt           bool      // the latest round hasn't read the provider
}

// learnWithin is how long weir run --once lets counting wait for the provider's subscriptions.
const learnWithin = 10 * time.Second

// keepCalendar adds the calendar.
func (w *work) keepCalendar() {
	c := w.Settings
	k := &calendar{
		work:     w,
		interval: c.Reconcile.Interval,
		failing: w.metrics.Gauge("usage_periods_failing",
			"Whether the latest try to learn billing periods has failed, by exporter: 1 or 0. A key that may not read subscriptions is no failure.",
			"exporter"),
		conflicts: w.metrics.Gauge("usage_period_conflicts",
			"Tenants' meters whose billing period differs from their subscription's, up to 20, by exporter. weir doctor names them.",
			"exporter"),
	}
	for _, l := range w.accounts.lanes {
		switch learner := lanes.Learner(c, w.Pool, w.with.All, l.name, l.Records, l.log); {
		case learner == nil:
		case len(learner.Meters) > 0:
			k.learners = append(k.learners, learner)
		case learner.Provider != nil:
			w.jobs = append(w.jobs, w.subscriptionsJob(learner))
		}
	}
	for name := range sorted.Map(c.Usage.Meters) {
		if c.Usage.Meters[name].Repeat {
			k.repeated = append(k.repeated, name)
		} else if c.KeepsRepeat(name) {
			k.unread = append(k.unread, name)
		}
	}
	if len(k.learners)+len(k.repeated)+len(k.unread) == 0 {
		return
	}
	for name, m := range sorted.Map(c.Usage.Meters) {
		if !m.MayRepeat() { // it may keep a stored rule that does
			k.unread = append(k.unread, name)
		}
	}
	w.enqueue = append(w.enqueue, k.learnOnce, k.repeat)
	w.flushing = make(chan struct{}, 1)
	w.jobs = append(w.jobs, job.Job{
		Name:    "periods",
		Bills:   true,
		Failure: "billing periods aren't kept up to date",
		Problem: periods.UpkeepFails,
		Grace:   time.Hour,
		Pause:   func() time.Duration { return min(time.Until(k.learnAt), time.Minute) },
		Wake:    w.flushing,
		Run:     k.round,
	})
}

// round learns periods, and then repeats levels: when that is due, or another database has given this one its edges.
func (k *calendar) round(ctx context.Context) error {
	if time.Now().Before(k.learnAt) && !k.gotEdges(ctx) && !k.hurried(ctx) {
		return job.ErrNotDue
	}
	next, err := k.learn(ctx)
	if next > time.Second || time.Now().After(k.repeatAt) {
		err = errors.Join(err, k.repeat(ctx))
		k.repeatAt = time.Now().Add(k.interval)
	}
	if err != nil {
		next = min(next, time.Minute)
	}
	k.learnAt = time.Now().Add(next)
	if err == nil && k.unlearnt {
		return job.ErrUnfinished // periods.failing has the cause
	}
	return err
}

// hurried reports whether a sign-up or a cancellation has made a round due early.
func (k *calendar) hurried(ctx context.Context) bool {
	return k.Settings.First() && slices.ContainsFunc(k.learners, func(l *periods.Learner) bool { return l.Hurry(ctx) })
}

func (k *calendar) gotEdges(ctx context.Context) bool {
	if k.Settings.First() || len(k.learners) == 0 {
		return false
	}
	states, _ := periods.States(ctx, k.Pool) // the next round says if the database fails
	return slices.ContainsFunc(states, func(s periods.State) bool { return s.Given.After(k.given) })
}

// learnOnce learns what is due. Usage is counted whatever comes of it.
func (k *calendar) learnOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, learnWithin)
	defer cancel()
	if _, err := k.learn(ctx); err != nil && ctx.Err() == nil {
		k.log.Warn("weir couldn't read the customers' billing periods", "error", err)
	}
	return nil
}

// learn makes the rounds that are due, and returns the time until the next.
func (k *calendar) learn(ctx context.Context) (next time.Duration, failed error) {
	next = k.interval
	k.unlearnt = len(k.learners) > 0
	for _, l := range k.learners {
		if !k.Settings.First() { // the first database learns for all
			failed = errors.Join(failed, periods.Await(ctx, k.Pool, l.Lane, k.Settings.Labels()[0], k.interval))
			continue
		}
		due, err := l.RunIfDue(ctx)
		failed = errors.Join(failed, err)
		next = min(next, due)
	}
	if len(k.learners) > 0 {
		states, err := k.readPeriods(ctx)
		failed = cmp.Or(failed, err)
		k.unlearnt = slices.ContainsFunc(states, func(s periods.State) bool { return s.Error != "" })
		for _, s := range states {
			k.failing.WithLabelValues(s.Lane).Set(metric.Flag(s.Error != "" || s.Unheard() > s.Every))
			k.conflicts.WithLabelValues(s.Lane).Set(float64(len(s.Conflicts)))
			if s.Given.After(k.given) {
				k.given = s.Given
			}
		}
		failed = errors.Join(failed, divide.Recount(ctx, k.Pool))
	}
	return max(next, min(k.interval, time.Second)), failed
}

func (k *calendar) repeat(ctx context.Context) (err error) {
	if len(k.unread) > 0 {
		var stored map[string]count.Meter
		if stored, err = count.ReadStored(ctx, k.Pool); err == nil {
			samples := func(meter string) bool { return !stored[meter].Repeat }
			k.repeated = append(k.repeated, slices.DeleteFunc(k.unread, samples)...)
			k.unread = nil
		}
	}
	for _, meter := range k.repeated {
		err = errors.Join(err, count.RepeatLevels(ctx, k.Pool, meter))
	}
	return err
}
