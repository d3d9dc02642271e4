package daemon

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/usage/count"
	"github.com/weir-relay/weir/usage/periods"
)

// calendar is the part of weir run that learns billing periods, and repeats levels as periods begin.
type calendar struct {
	db       *connect.Pool
	learners []*periods.Learner
	repeated []string // meters
	interval time.Duration
	log      *slog.Logger

	failing, conflicts *prometheus.GaugeVec
	said               map[string]bool // messages that have been logged
}

// learnWithin is how long weir run --once lets counting wait for the provider's subscriptions.
const learnWithin = 10 * time.Second

func (s *stripeLanes) calendar(c *config.Config, pool *connect.Pool, registry prometheus.Registerer) *calendar {
	k := &calendar{
		db: pool, interval: c.Reconcile.Interval, log: s.log, said: map[string]bool{},
		failing: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "periods_failing",
			Help: "Whether the latest try to learn billing periods has failed, by exporter: 1 or 0. A key that may not read subscriptions is no failure.",
		}, []string{"exporter"}),
		conflicts: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Namespace: "weir", Subsystem: "usage", Name: "period_conflicts",
			Help: "Tenants' meters whose billing period differs from their subscription's, up to 20, by exporter. weir doctor names them.",
		}, []string{"exporter"}),
	}
	registry.MustRegister(k.failing, k.conflicts)
	for _, l := range s.lanes {
		if learner := lanes.Learner(c, pool, l.name, l.exporter, l.log); learner != nil {
			k.learners = append(k.learners, learner)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(c.Usage.Meters)) {
		if c.Usage.Meters[name].Repeat {
			k.repeated = append(k.repeated, name)
		}
	}
	return k
}

// Run works until ctx ends.
func (k *calendar) Run(ctx context.Context) {
	for len(k.learners)+len(k.repeated) > 0 {
		next := k.learn(ctx)
		k.warn(ctx, "levels aren't repeated", k.repeat(ctx))
		if wait.For(ctx, next) != nil {
			return
		}
	}
}

// learnOnce learns what is due. Usage is counted whatever comes of it.
func (k *calendar) learnOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, learnWithin)
	defer cancel()
	k.learn(ctx)
	return nil
}

// learn makes the rounds that are due, and returns the time until the next.
func (k *calendar) learn(ctx context.Context) time.Duration {
	next := k.interval
	for _, l := range k.learners {
		due, err := l.RunIfDue(ctx)
		k.warn(ctx, "billing periods aren't learnt", err)
		next = min(next, due)
	}
	if len(k.learners) > 0 {
		states, _ := periods.States(ctx, k.db) // the round has said if the database fails
		for _, s := range states {
			k.failing.WithLabelValues(s.Lane).Set(oneIf(s.Error != ""))
			k.conflicts.WithLabelValues(s.Lane).Set(float64(len(s.Conflicts)))
		}
	}
	return max(next, min(k.interval, time.Second))
}

func (k *calendar) repeat(ctx context.Context) (err error) {
	for _, meter := range k.repeated {
		err = errors.Join(err, count.RepeatLevels(ctx, k.db, meter))
	}
	return err
}

// warn logs an error, unless the previous call with this message has.
func (k *calendar) warn(ctx context.Context, message string, err error) {
	if err != nil && !k.said[message] && ctx.Err() == nil {
		k.log.Warn(message, "error", err)
	}
	k.said[message] = err != nil
}
