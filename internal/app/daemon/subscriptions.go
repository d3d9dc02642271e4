package daemon

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/subscription"
)

// subscriptions is the part of weir run that follows the configured subscriptions. It watches all of the database's,
// since a deploy may have lost one.
type subscriptions struct {
	db        subscription.DB
	log       *slog.Logger
	followers map[string]*subscription.Follower
	status    atomic.Pointer[map[string]subscription.Status] // empty while it isn't known
}

func newSubscriptions(configs map[string]subscription.Config, db subscription.DB, log *slog.Logger) *subscriptions {
	s := &subscriptions{db: db, log: log, followers: map[string]*subscription.Follower{}}
	s.status.Store(new(map[string]subscription.Status))
	for name, config := range configs {
		s.followers[name] = subscription.NewFollower(db, name, config, log)
	}
	return s
}

// wake has all followers look.
func (s *subscriptions) wake() {
	for _, f := range s.followers {
		f.Wake()
	}
}

func (s *subscriptions) jobs() []job.Job {
	every := 5 * time.Minute
	if len(s.followers) > 0 {
		every = 30 * time.Second
	}
	return []job.Job{{First: every, Every: every, Run: job.Infallible(s.look)}}
}

// once enqueues the items of the rows that are there.
func (s *subscriptions) once(ctx context.Context) (err error) {
	for _, f := range s.followers {
		err = errors.Join(err, f.Drain(ctx))
	}
	s.look(ctx)
	return err
}

// look reads the status, and logs problems that are new.
func (s *subscriptions) look(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	all, _ := subscription.ReadStatus(ctx, s.db) // a relay that follows none need not read them; a follower says what fails
	was, now := *s.status.Load(), map[string]subscription.Status{}
	for _, one := range all {
		if now[one.Name] = one; one.Problem != "" && one.Problem != was[one.Name].Problem {
			s.log.Error("the subscription needs a person", "subscription", one.Name, "error", one.Problem)
		}
	}
	s.status.Store(&now)
}

var (
	subscriptionItems   = desc("subscription_items_total", "Items that this relay has enqueued for rows of a subscription.", "subscription")
	subscriptionSkipped = desc("subscription_skipped_rows_total", "Rows of a subscription that this relay has skipped, since they map to nothing.", "subscription")
	subscriptionHeld    = desc("subscription_held_rows", "Rows of a subscription that can't become items. weir subscriptions says why.", "subscription")
	subscriptionFailing = desc("subscription_failing", "Whether a subscription fails, is set up wrongly, or is followed by no relay: 1 or 0.", "subscription")
)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("weir_"+name, help, labels, nil)
}

// Describe implements prometheus.Collector.
func (s *subscriptions) Describe(to chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{subscriptionItems, subscriptionSkipped, subscriptionHeld, subscriptionFailing} {
		to <- d
	}
}

// Collect implements prometheus.Collector.
func (s *subscriptions) Collect(to chan<- prometheus.Metric) {
	failing := map[string]bool{}
	for name, one := range *s.status.Load() {
		to <- prometheus.MustNewConstMetric(subscriptionHeld, prometheus.GaugeValue, float64(one.Held), name)
		failing[name] = one.Problem != ""
	}
	for name, f := range s.followers {
		to <- prometheus.MustNewConstMetric(subscriptionItems, prometheus.CounterValue, float64(f.Items.Load()), name)
		to <- prometheus.MustNewConstMetric(subscriptionSkipped, prometheus.CounterValue, float64(f.Skipped.Load()), name)
		failing[name] = failing[name] || f.Failing.Load()
	}
	for name, fails := range failing {
		to <- prometheus.MustNewConstMetric(subscriptionFailing, prometheus.GaugeValue, oneIf(fails), name)
	}
}
