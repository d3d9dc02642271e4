package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/core/job"
)

// recheckEvery is how often a paused lane without items asks its provider.
const recheckEvery = 15 * time.Second

// rechecking ends a pause that no item can end. A lane probes its provider with the items that wait. But after a fix,
// another relay may send them all, and this one would report the pause until it next gets an item.
func (s *sender) rechecking() job.Job {
	return job.Job{First: recheckEvery, Every: recheckEvery, Run: job.Infallible(func(ctx context.Context) {
		if time.Since(s.progress.sent.get()) >= recheckEvery {
			s.recheck(ctx)
		}
	})}
}

// recheck resumes a paused lane if its provider passes a check.
func (s *sender) recheck(ctx context.Context) {
	now := time.Now()
	reason, next := s.flow.Paused(now)
	_, calls := s.flow.Held()
	if reason == "" || next.After(now) || calls > 0 {
		return
	}
	if err := s.probeProvider(ctx); err != nil {
		s.log.Debug("the lane stays paused", "error", err)
		return
	}
	s.flow.Resume()
	s.observers.emit(laneResumed(reason))
}

// probeProvider returns nil if the provider would take items. It sends none.
func (s *sender) probeProvider(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, s.limits.Timeout)
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the exporter panicked: %v", p)
		}
	}()
	switch e := s.exporter.(type) {
	case exporter.Probed:
		return e.Probe(ctx)
	case exporter.Checked:
		for _, found := range e.Check(ctx) {
			if found.Severity == exporter.Error {
				return errors.New(found.What)
			}
		}
		return nil
	}
	return errors.New("the exporter has no check, so only an item can end the pause")
}
