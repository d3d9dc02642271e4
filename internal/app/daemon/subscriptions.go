package daemon

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/core/metric"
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

// follow adds the subscriptions.
func (w *work) follow(s *subscriptions) {
	every := 5 * time.Minute
	for _, f := range s.followers {
		every = 30 * time.Second
		w.loops = append(w.loops, func(ctx context.Context) { f.Run(ctx, w.relay.Position) })
	}
	w.jobs = append(w.jobs, job.Job{Name: "subscriptions", First: every, Every: every, Run: s.look})
	w.enqueue = append(w.enqueue, s.once)
	w.metrics.Add(metric.Scraped(s.scrape))
}

// once enqueues the items of the rows that are there.
func (s *subscriptions) once(ctx context.Context) (err error) {
	for _, f := range s.followers {
		err = errors.Join(err, f.Drain(ctx))
	}
	_ = s.look(ctx) // it only logs
	return err
}

// look reads the status, and logs problems that are new.
func (s *subscriptions) look(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	all, err := subscription.ReadStatus(ctx, s.db) // a relay that follows none need not read them; a follower says what fails
	was, now := *s.status.Load(), map[string]subscription.Status{}
	for _, one := range all {
		if now[one.Name] = one; one.Problem != "" && one.Problem != was[one.Name].Problem {
			s.log.Error("the subscription needs a person", "subscription", one.Name, "error", one.Problem,
				"problem", "subscription.failing")
		}
	}
	s.status.Store(&now)
	return job.Reported(err)
}

func (s *subscriptions) scrape(m metric.Scrape) {
	items := m.Series("subscription_items_total",
		"Items that this relay has enqueued for rows of a subscription.", "subscription")
	skipped := m.Series("subscription_skipped_rows_total",
		"Rows of a subscription that this relay has skipped, since they map to nothing.", "subscription")
	held := m.Series("subscription_held_rows",
		"Rows of a subscription that can't become items. weir subscriptions says why.", "subscription")
	failing := m.Series("subscription_failing",
		"Whether a subscription fails, is set up wrongly, or is followed by no relay: 1 or 0.", "subscription")
	fails := map[string]bool{}
	for name, one := range *s.status.Load() {
		held(float64(one.Held), name)
		fails[name] = one.Problem != ""
	}
	for name, f := range s.followers {
		items(float64(f.Items.Load()), name)
		skipped(float64(f.Skipped.Load()), name)
		fails[name] = fails[name] || f.Failing.Load()
	}
	for name, yes := range fails {
		failing(metric.Flag(yes), name)
	}
}
