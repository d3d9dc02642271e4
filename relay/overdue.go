package relay

import (
	"context"
	"fmt"
	"time"
)

// An item is overdue after overdueAfter. Overdue items cause a sweep at most once in overdueAgain.
const (
	overdueAfter = 20 * time.Second
	overdueAgain = time.Minute
)

// passedOver checks for items that are overdue. If their wakes were lost, a sweep finds them. If a sweep can't claim
// them either, and the lane claims nothing else, passedOver reports a trouble: no statement has failed, so nothing else
// would tell.
func (w *watcher) passedOver(ctx context.Context, l *lane, oldest time.Duration) error {
	if l.pause.active() {
		l.trouble.works(l.log, l.name, StepDue)
		return nil
	}
	if paused, _ := l.flow.Paused(time.Now()); oldest < overdueAfter || paused != "" || l.home.Current() == nil {
		l.trouble.works(l.log, l.name, StepDue)
		return nil
	}
	item, err := l.overdue(ctx)
	if err != nil {
		return err
	}
	if isolated, _ := l.flow.Isolated(0, time.Now()); isolated > 0 && l.queue.HasTurn(item) || l.refused.unwritten.Holds(item) {
		item = 0 // it waits for a probe of its key, or was sent
	}
	if item != 0 {
		known, sweeping := l.queue.Knows(item)
		known = known || l.refused.unclaimed.Holds(item)
		if !sweeping && (!known || time.Since(w.sweptForOverdue[l.name]) > overdueAgain) {
			w.sweptForOverdue[l.name] = time.Now()
			l.queue.RequestSweep()
		}
		if !known {
			return nil // the next check tells whether the sweep has helped
		}
	}
	_, others := l.peers.Scopes(l.name)
	busy := time.Since(l.progress.claimed.get()) < overdueAfter
	switch {
	case item == 0 || busy || l.ordered() || len(others) > 0:
		l.trouble.works(l.log, l.name, StepDue)
	case l.trouble.fails("", StepCommit): // this is the cause
	default:
		l.trouble.failed(l.log, l.name, StepDue, "due items can't be claimed", fmt.Errorf("item %d is due, but no claim gets it: %w", item, l.trouble.cause(l.name, overdueAfter)))
	}
	return nil
}

// overdue returns an item that is overdue, or 0.
func (l *lane) overdue(ctx context.Context) (id int64, err error) {
	claimant := l.claimant()
	// In a backlog these are only the oldest items, which is enough.
	if claimant.Heads, _, err = l.heads(ctx); err != nil {
		return 0, err
	}
	if claimant.Heads == nil {
		return l.store.Overdue(ctx, l.name, overdueAfter)
	}
	next, err := l.store.NextDue(ctx, claimant, always, 1)
	if err != nil || len(next) == 0 || next[0].DueIn > -overdueAfter {
		return 0, err
	}
	return next[0].ID, nil
}
