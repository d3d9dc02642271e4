package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due"
)

// checkOverdue checks for overdue items. If their wakes were lost, a sweep finds them. If the sweep can't claim them
// either, and the lane claims nothing else, checkOverdue reports a Trouble. No statement fails in that case, so nothing
// else would reveal the problem.
func (w *watcher) checkOverdue(ctx context.Context, l *lane, oldest time.Duration) error {
	// In these cases the lane claims nothing on purpose.
	if l.pause.active() || l.election.StandsBy() || l.sender.awaitsAccount() || l.trouble.fails(l.name, StepPlace) {
		l.trouble.works(l.log, l.name, StepDue)
		return nil
	}
	if paused, _ := l.flow.Paused(time.Now()); oldest < due.OverdueAfter || paused != "" || l.home.Current() == nil {
		l.trouble.works(l.log, l.name, StepDue)
		return nil
	}
	item, inTurn, err := l.due.Overdue(ctx)
	if err != nil {
		return err
	}
	if isolated, _ := l.flow.Isolated(0, time.Now()); isolated > 0 && inTurn || l.refused.unwritten.Holds(item) {
		item = 0 // the item waits for a probe of its isolated key, or was sent and its outcome is unsaved
	}
	if item != 0 && !l.due.Chase(item) {
		return nil // the next check tells whether the sweep has helped
	}
	_, others := l.peers.Scopes(l.name)
	busy := time.Since(l.progress.claimed.get()) < due.OverdueAfter
	switch {
	case item == 0 || busy || l.ordered() || len(others) > 0:
		l.trouble.works(l.log, l.name, StepDue)
	case l.trouble.fails("", StepCommit): // hanging commits are the cause, and are reported already
	default:
		l.trouble.failed(l.log, l.name, StepDue, "due items can't be claimed", fmt.Errorf("item %d is due, but no claim gets it: %w", item, l.trouble.cause(l.name, due.OverdueAfter)))
	}
	return nil
}
