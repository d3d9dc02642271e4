package daemon

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// readPeriods returns the states of the lanes, and has each lane hold only what its state says.
func (w *work) readPeriods(ctx context.Context) ([]periods.State, error) {
	states, err := periods.States(ctx, w.Pool)
	if err != nil {
		return states, err
	}
	var lanes []string
	for _, l := range w.accounts.lanes {
		lanes = append(lanes, l.name)
	}
	w.accounts.holds.Set(states)
	return states, w.accounts.holds.Release(ctx, w.Pool, lanes)
}

// subscriptionsJob takes the calendar's place for a lane without meters in the settings, whose subscriptions can be just
// as wrong. It runs only hourly, unless this relay has lately sent an item, or something is known to be wrong.
func (w *work) subscriptionsJob(l *periods.Learner) job.Job {
	var started, unresolved bool
	return job.Job{
		Name:    "subscriptions/" + l.Lane,
		Failure: "weir can't check the customers' subscriptions at the provider of lane " + l.Lane,
		Lane:    l.Lane,
		Every:   max(min(l.Interval, time.Minute), time.Second),
		Ready:   w.atHome,
		Run: func(ctx context.Context) error {
			active := time.Since(w.lastSent(l.Lane)) < 2*l.Interval+savingTakes
			if started && !active && !unresolved && !w.accounts.holds.ReleaseDue() {
				return job.ErrNotDue
			}
			if (active || unresolved) && w.learnsWithoutMeters() {
				if _, err := l.RunIfDue(ctx); err != nil {
					return err
				}
			}
			states, err := w.readPeriods(ctx)
			if err != nil {
				return err
			}
			started = true
			unresolved = slices.ContainsFunc(states, func(s periods.State) bool { return s.Lane == l.Lane && s.Unresolved() })
			return nil
		},
	}
}

// learnsWithoutMeters reports whether a learner without meters may take turns. It derives no edges, so it must not take
// those of a relay that has meters, nor be the one from which other databases expect theirs.
func (w *work) learnsWithoutMeters() bool {
	relays := w.relay.Relays()
	counts := func(r home.Relay) bool { return len(r.Meters) > len("[]") }
	return relays != nil && !w.Settings.Several() && !slices.ContainsFunc(relays, counts)
}
