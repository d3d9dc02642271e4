package daemon

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// tableUpkeep runs the upkeep of followed tables every minute, and in between for a flush that waits for it.
type tableUpkeep struct {
	follow.Upkeep
	dueAt time.Time
}

// keepTables adds the upkeep of followed tables.
func (w *work) keepTables(counter *count.Counter) {
	upkeep := &tableUpkeep{DB: w.Pool}
	left := make(chan struct{}, 1)
	wake := make(chan struct{}, 1)
	counter.Flushing = left
	w.loops = append(w.loops, func(ctx context.Context) { passOn(ctx, left, w.flushing, wake) })
	w.enqueue = append(w.enqueue, upkeep.Once)
	w.jobs = append(w.jobs, job.Job{
		Name:    "tables",
		Failure: "weir can't check followed tables for refunds, or for rows whose tenant became known later",
		Problem: follow.UpkeepFails,
		Bills:   true,
		Pause:   func() time.Duration { return time.Until(upkeep.dueAt) },
		Wake:    wake,
		Run:     upkeep.runIfNeeded,
	})
}

func (u *tableUpkeep) runIfNeeded(ctx context.Context) error {
	if time.Now().Before(u.dueAt) {
		if awaited, _ := u.Awaited(ctx); !awaited { // the next run says if the database fails
			return job.ErrNotDue
		}
	}
	err := u.Run(ctx)
	u.dueAt = time.Now().Add(time.Minute)
	return err
}

// passOn gives each signal to all channels that have room for it, until ctx ends. A channel may be nil.
func passOn(ctx context.Context, signals <-chan struct{}, channels ...chan<- struct{}) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-signals:
		}
		for _, c := range channels {
			nudge(c)
		}
	}
}
