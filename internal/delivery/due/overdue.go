package due

import (
	"context"
	"time"
)

// Only the relay's regular check calls the methods in this file.

// OverdueAfter is how long an item has been due when it is overdue.
const OverdueAfter = 20 * time.Second

// overdueAgain is the least time between two sweeps for an overdue item that the lane knows of.
const overdueAgain = time.Minute

// Overdue returns an item that is overdue, or 0. inTurn reports that it waits for the turn of its key.
func (l *Lane) Overdue(ctx context.Context) (id int64, inTurn bool, err error) {
	id, err = l.readOverdue(ctx)
	return id, l.queue.HasTurn(id), err
}

func (l *Lane) readOverdue(ctx context.Context) (int64, error) {
	claimant, err := l.SearchOldest(ctx) // in a backlog these are only some, which is enough
	if err != nil {
		return 0, err
	}
	if claimant.Heads == nil {
		return l.config.Store.Overdue(ctx, l.config.Name, OverdueAfter)
	}
	next, err := l.config.Store.NextDue(ctx, claimant, always, 1)
	if err != nil || len(next) == 0 || next[0].DueIn > -OverdueAfter {
		return 0, err
	}
	return next[0].ID, nil
}

// Chase has the lane sweep for an overdue item, in case its wake was lost. It reports whether the lane knew of the item
// already, so that the fault must lie elsewhere.
func (l *Lane) Chase(id int64) (known bool) {
	known, sweeping := l.queue.Knows(id)
	known = known || l.config.Refused(id)
	if !sweeping && (!known || time.Since(l.sweptForOverdue) > overdueAgain) {
		l.sweptForOverdue = time.Now()
		l.Sweep(Overdue)
	}
	return known
}
