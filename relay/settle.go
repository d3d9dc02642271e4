package relay

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/timeout"
)

// This file writes the outcomes of calls to the table.

// These are the least times from one settle to the next, so that the outcomes of calls that end one after the other
// share a commit. An outcome that comes after a quiet time is written at once.
const (
	settlePause = 5 * time.Millisecond
	// acceptPause is for a few accepted items, for which nothing waits. A settle costs the server as much as twenty
	// more items in it.
	acceptPause = 100 * time.Millisecond
)

// sharedPause is acceptPause for one of several relays in a process. Together they settle no more often than one would, as far
// as a short delay allows.
func sharedPause(relays int, lease time.Duration) time.Duration {
	return min(time.Duration(relays)*acceptPause, 500*time.Millisecond, lease/20)
}

// settle writes outcomes to the table, in as few statements as possible, until done is closed and all are written. If
// ctx ends first, the other items stay leased until their leases expire. awaited says that the claims wait for settles.
func (l *lane) settle(ctx context.Context, done <-chan struct{}, awaited bool) {
	var began time.Time
	for last := false; ; {
		select {
		case <-done: // no further outcomes will come
			if !last {
				l.unwritten.Hurry()
			}
			last = true
		default:
			l.gather(ctx, done, began, awaited)
		}
		batch := l.settling.take()
		if len(batch) > 0 {
			began = time.Now()
			left := l.write(ctx, batch)
			l.unwritten.Add(left, time.Now())
			l.observers.emit(settleEnded{batch, left, began})
			l.flow.Free() // the claim loop may be waiting for room
		}
		if ctx.Err() == nil {
			if p := l.unwritten.Next(settleBound, time.Now()); p != nil {
				l.writePart(ctx, p)
				continue
			}
		}
		if len(batch) > 0 {
			continue
		}
		if last || ctx.Err() != nil {
			why := cmp.Or(l.unwritten.Refusals(1).Unwrap(), ctx.Err())
			left := l.unwritten.Drain()
			l.abandon(len(left), why)
			l.observers.emit(settleEnded{left, nil, time.Now()})
			return
		}
		var fires <-chan time.Time
		if at := l.unwritten.Before(time.Time{}); !at.IsZero() {
			fires = time.After(time.Until(at))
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
func (l *lane) gather(ctx context.Context, done <-chan struct{}, began time.Time, awaited bool) {
	if l.ordered() {
		return
	}
	// woken waits until a time, and reports whether signal came first.
	woken := func(until time.Time, signal <-chan struct{}) bool {
		pause := time.Until(until)
		if pause <= 0 {
			return false
		}
		timer := time.NewTimer(pause)
		defer timer.Stop()
		select {
		case <-signal:
			return true
		case <-ctx.Done():
		case <-done:
		case <-timer.C:
		}
		return false
	}
	until := began.Add(max(acceptPause, l.shared))
	if soon := time.Now().Add(acceptPause); l.shared > acceptPause && soon.After(until) {
		until = soon // the other calls of its claim end about now
	}
	for l.lingers(awaited) && woken(until, l.settling.added) {
	}
	woken(began.Add(settlePause), nil)
}

// lingers reports whether the outcomes that wait may do so for acceptPause. They may not if a crash would make their
// items uncertain, or if the sieve waits for its turn.
func (l *lane) lingers(awaited bool) bool {
	_, sifting := l.unwritten.Size()
	return !awaited && !l.limits.Once && !sifting && l.settling.linger()
}

// write settles a batch, with one statement for each kind of outcome, and returns the outcomes that are left because the
// statements fail for some of their rows. It retries until the database responds, which is harmless thanks to the
// fence.
func (l *lane) write(ctx context.Context, batch []settlement) (left []settlement) {
	store, batch := l.ofHome(batch)
	if len(batch) == 0 {
		return nil
	}
	wary := l.unwritten.Wary(time.Now())
	promptly := func(ctx context.Context, do func(context.Context, *machine.Store) error) error {
		return l.promptly(ctx, store, wary, do)
	}
	for failures := 0; ; failures++ {
		if now := l.home.Current(); now == nil || now.Home().History != store.Home().History {
			l.observers.emit(outcomesLost(len(batch)))
			l.trouble.works(l.log, l.name, StepSettle)
			return nil
		}
		l.note(ctx, store, batch)
		left, _, err := l.tryWrite(ctx, store, batch, failures == 0, promptly)
		if err == nil {
			l.trouble.works(l.log, l.name, StepSettle)
			l.noteProgress()
			l.wakeSuccessors(ctx, l.endsOfRuns(batch))
			return left
		}
		if ctx.Err() != nil {
			l.abandon(len(batch), err)
			return nil
		}
		l.home.Suspect()
		l.trouble.failed(l.log, l.name, StepSettle, "outcomes were not written", err)
		wait(ctx, machine.Jitter(min(50*time.Millisecond<<min(failures, 6), 2*time.Second)))
	}
}

// tryWrite writes a batch once. left are the outcomes that still wait, since their statement has failed with failure, or
// has skipped them. err reports that settles don't work for any row. first reports that no try has failed before.
func (l *lane) tryWrite(ctx context.Context, store *machine.Store, batch []settlement, first bool, run runner) (left []settlement, failure, err error) {
	changed, failure := l.attempt(ctx, byKind(batch, l.store.Policy()).told(l.recognises), run)
	if failure == nil && changed == len(batch) {
		return nil, nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	if failure != nil {
		if _, err := store.Accept(ctx, nil); err != nil {
			return nil, nil, failure
		}
	}
	standing, err := store.Standing(ctx, claims(batch))
	if err != nil {
		return nil, nil, err
	}
	for _, s := range batch {
		if standing[s.item.Ref()] {
			left = append(left, s)
		}
	}
	stale := len(batch) - changed - len(left)
	if stale > 0 && (!first || failure != nil) { // a statement may have written outcomes although its reply was lost
		stale = l.overtaken(ctx, store, batch)
	}
	if stale > 0 {
		l.observers.emit(outcomesLate(stale))
	}
	l.home.Suspect()
	return left, cmp.Or(failure, machine.ErrUnchanged), nil
}

// overtaken returns how many items of a batch were claimed again. That is only a figure, so an error counts as none.
func (l *lane) overtaken(ctx context.Context, store *machine.Store, batch []settlement) int {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	n, err := store.Overtaken(ctx, claims(batch))
	if err != nil {
		l.log.Debug("late outcomes not counted", "error", err)
	}
	return n
}

// attempt writes a batch, and returns how many items it has changed.
func (l *lane) attempt(ctx context.Context, batch *settleBatch, run runner) (changed int, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	err = batch.run(ctx, run, func(state machine.State, ids []int64) {
		changed += len(ids)
		l.settled[state] += len(ids)
		if !state.Open() && !l.streaming.Load() { // a poll may have set timers for their leases
			for _, id := range ids {
				l.queue.Drop(id)
			}
		}
		if state == machine.Pending && l.streaming.Load() {
			for _, id := range ids {
				l.queue.WakeAt(id, time.Now().Add(batch.delays[id]+streamFirst))
			}
		}
		l.observers.emit(itemsSettled{state, ids, batch.codes})
	})
	return changed, err
}

// streamFirst is how much later than the stream a lane wakes its own retries. A stream that is current replaces that
// timer, and one that is late delays no retry.
const streamFirst = 20 * time.Millisecond

// abandon gives up outcomes when the time for a stop is over.
func (l *lane) abandon(items int, why error) {
	if items == 0 {
		return
	}
	l.unsettled.Add(int64(items))
	l.log.Error("outcomes not written before the shutdown", "items", items, "error", why,
		"hint", "these items are sent again after their leases have expired, under the same identifiers")
}

// ofHome returns the store that settles, and the part of the batch that was claimed in its history. The others were
// claimed in a history that the database has left. Here, their outdated claims could look current.
func (l *lane) ofHome(batch []settlement) (*machine.Store, []settlement) {
	store := l.within(l.home.Current())
	foreign := func(s settlement) bool { return store == nil || s.item.History != store.Home().History }
	if !slices.ContainsFunc(batch, foreign) {
		return store, batch
	}
	ours := slices.DeleteFunc(slices.Clone(batch), foreign)
	l.observers.emit(outcomesLost(len(batch) - len(ours)))
	return store, ours
}

// endsOfRuns returns the settlements after which a line may be free. A run's items are settled in their order.
func (l *lane) endsOfRuns(batch []settlement) (ends []settlement) {
	if !l.ordered() {
		return nil
	}
	for i := range batch {
		if !batch[i].item.Followed {
			ends = append(ends, batch[i])
		}
	}
	return ends
}

// wakeSuccessors wakes the items that were waiting in line behind those of batch. If it fails, a sweep finds them.
func (l *lane) wakeSuccessors(ctx context.Context, batch []settlement) {
	if !l.ordered() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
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
