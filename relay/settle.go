package relay

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/machine"
)

// This file writes the outcomes of calls to the table.

// lockedAgain is the pause before another attempt to write outcomes whose rows are locked.
const lockedAgain = time.Second

// settlePause is the least time from one settle to the next, so that the outcomes of calls that end one after the other
// share a commit. An outcome that comes alone is written at once.
const settlePause = 5 * time.Millisecond

// settle writes outcomes to the table, in as few statements as possible, until done is closed and all are written. If
// ctx ends first, the other items stay leased until their leases expire.
func (l *lane) settle(ctx context.Context, done <-chan struct{}) {
	var began time.Time
	for last := false; ; {
		select {
		case <-done: // no further outcomes will come
			last = true
		default:
			l.gather(ctx, done, began)
		}
		batch := l.settling.take()
		if len(l.parked.waiting) > 0 && (last || !time.Now().Before(l.parked.again)) {
			locked, now := l.parked.waiting, time.Now()
			l.unpark(ctx)
			l.hooks.ended(locked, l.parked.waiting, now)
		}
		if len(batch) > 0 {
			began = time.Now()
			l.write(ctx, batch)
			l.hooks.ended(batch, l.parked.waiting, began)
			l.flow.Free() // the claim loop may be waiting for room
			continue
		}
		if last || ctx.Err() != nil {
			l.abandon(len(l.parked.waiting), "their rows are locked")
			l.hooks.ended(l.parked.waiting, nil, time.Now())
			l.parked.waiting = nil
			return
		}
		var fires <-chan time.Time
		if len(l.parked.waiting) > 0 {
			fires = time.After(time.Until(l.parked.again))
		}
		select {
		case <-ctx.Done():
		case <-done:
		case <-l.settling.added:
		case <-fires:
		}
	}
}

// gather waits for further outcomes if the last settle has just begun. Where items wait for others in their line, it
// doesn't: the next one is due when this one is settled.
func (l *lane) gather(ctx context.Context, done <-chan struct{}, began time.Time) {
	pause := settlePause - time.Since(began)
	if pause <= 0 || l.ordered() {
		return
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-done:
	case <-timer.C:
	}
}

// unpark tries again to write outcomes whose rows were locked.
func (l *lane) unpark(ctx context.Context) {
	store, batch := l.ofHome(l.parked.waiting)
	l.parked.waiting, l.parked.again = nil, time.Now().Add(lockedAgain)
	if len(batch) == 0 {
		return
	}
	if err := l.writeUnlocked(ctx, store, batch); err != nil {
		l.parked.waiting = batch
		l.log.Warn("outcomes of locked rows not written; retrying", "error", err)
	}
}

// write settles a batch, with one statement for each kind of outcome. It retries until the database responds, which is
// harmless thanks to the fence.
func (l *lane) write(ctx context.Context, batch []settlement) {
	store, batch := l.ofHome(batch)
	if len(batch) == 0 {
		return
	}
	rest := byKind(batch, l.store.Policy())
	for failures := 0; ; failures++ {
		if now := l.home.current(); now == nil || now.Home().History != store.Home().History {
			l.lost(rest.len())
			l.trouble.works(l.log, l.name, StepSettle)
			return
		}
		l.note(ctx, store, batch)
		err := l.tryWrite(ctx, store, batch, rest, failures == 0)
		if err == nil {
			l.trouble.works(l.log, l.name, StepSettle)
			l.noteProgress()
			l.wakeSuccessors(ctx, batch)
			return
		}
		if ctx.Err() != nil {
			l.abandon(rest.len(), err.Error())
			return
		}
		l.home.suspect()
		l.trouble.failed(l.log, l.name, StepSettle, "outcomes were not written", err)
		wait(ctx, machine.Jitter(min(50*time.Millisecond<<min(failures, 6), 2*time.Second)))
	}
}

// tryWrite writes the rest of a batch, and parks outcomes whose rows are locked. first reports that no attempt has
// failed before.
func (l *lane) tryWrite(ctx context.Context, store *machine.Store, batch []settlement, rest *settleBatch, first bool) error {
	// While outcomes are parked, more rows may be locked.
	if len(l.parked.waiting) > 0 && l.writeUnlocked(ctx, store, batch) == nil {
		return nil
	}
	want := rest.len()
	changed, err := l.attempt(ctx, store, rest)
	stale := 0
	switch {
	case err == nil && first:
		stale = want - changed
	case err == nil: // an earlier attempt may have written outcomes although its reply was lost
		stale = l.overtaken(ctx, store, batch)
	}
	if stale > 0 {
		l.metrics.stale.Add(float64(stale))
		l.home.suspect()
		l.log.Warn("late outcomes discarded", "items", stale,
			"hint", "their items were claimed again or settled since; if this happens often, lengthen the lease")
	}
	if machine.IsLocked(err) {
		return l.writeUnlocked(ctx, store, batch)
	}
	return err
}

// overtaken returns how many items of a batch were claimed again. That is only a figure, so an error counts as none.
func (l *lane) overtaken(ctx context.Context, store *machine.Store, batch []settlement) int {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	n, err := store.Overtaken(ctx, claims(batch))
	if err != nil {
		l.log.Debug("late outcomes not counted", "error", err)
	}
	return n
}

// attempt writes the rest of a batch, and returns how many items it has changed.
func (l *lane) attempt(ctx context.Context, store *machine.Store, rest *settleBatch) (changed int, err error) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	err = rest.run(ctx, store, func(state machine.State, ids []int64) {
		changed += len(ids)
		l.settled[state] += len(ids)
		l.hooks.wrote(state, ids)
		l.metrics.settled(state, len(ids))
		if state != machine.Accepted && state != machine.Pending { // they wait for a person
			for _, id := range ids {
				l.notices.setback(setback{state, l.metrics.code(rest.codes[id])}, id, time.Now())
			}
		}
	})
	return changed, err
}

// writeUnlocked settles a batch except for the rows that are locked, which it parks.
func (l *lane) writeUnlocked(ctx context.Context, store *machine.Store, batch []settlement) error {
	if _, err := l.attempt(ctx, store.Unlocked(), byKind(batch, l.store.Policy())); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	byID := make(map[int64]settlement, len(batch))
	for i := range batch {
		byID[batch[i].item.ID] = batch[i]
	}
	locks, err := store.Locks(ctx, claims(batch))
	if err != nil {
		return err
	}
	for _, lock := range locks {
		l.parked.waiting = append(l.parked.waiting, byID[lock.ID])
		if l.parked.said[lock.PID] {
			continue
		}
		if l.parked.said == nil || len(l.parked.said) > 100 {
			l.parked.said = map[int32]bool{}
		}
		l.parked.said[lock.PID] = true
		l.log.Warn("an item's row is locked, so its outcome waits", "item", lock.ID, "pid", lock.PID, "user", lock.User, "application", lock.Application,
			"for", lock.For.Round(time.Second), "hint", "other outcomes don't wait; end that transaction, or SELECT pg_terminate_backend(pid)")
	}
	l.parked.again = time.Now().Add(lockedAgain)
	return nil
}

// abandon gives up outcomes when the time for a stop is over.
func (l *lane) abandon(items int, why string) {
	if items == 0 {
		return
	}
	l.unsettled.Add(int64(items))
	l.log.Error("outcomes not written before the shutdown", "items", items, "error", why,
		"hint", "these items are sent again after their leases have expired, under the same identifiers")
}

// ofHome returns the store that settles, and the part of the batch that was claimed in its history. The others were
// claimed in a history that the database has left. Here, their outdated claims could look current (lesson 26).
func (l *lane) ofHome(batch []settlement) (*machine.Store, []settlement) {
	store := l.within(l.home.current())
	foreign := func(s settlement) bool { return store == nil || s.item.History != store.Home().History }
	if !slices.ContainsFunc(batch, foreign) {
		return store, batch
	}
	ours := slices.DeleteFunc(slices.Clone(batch), foreign)
	l.lost(len(batch) - len(ours))
	return store, ours
}

// lost counts outcomes from a history that the database has left.
func (l *lane) lost(n int) {
	if n == 0 {
		return
	}
	l.metrics.stale.Add(float64(n))
	l.log.Warn("outcomes dropped, since the database is another copy now", "items", n, "hint", "items that are still leased here are sent again, under the same identifiers")
}

// wakeSuccessors wakes the items that were waiting in line behind those of batch. If it fails, a sweep finds them.
func (l *lane) wakeSuccessors(ctx context.Context, batch []settlement) {
	if !l.ordered() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	items := make([]machine.Item, len(batch))
	for i := range batch {
		items[i] = batch[i].item
	}
	ids, err := l.store.Successors(ctx, l.claimer(), items)
	if err != nil {
		l.log.Warn("next items in line not found; sweeping for them", "error", err)
		l.queue.RequestSweep()
	}
	for _, id := range ids {
		l.queue.WakeHead(id)
	}
}
