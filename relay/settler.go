package relay

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// settler is the third part of a lane. It writes outcomes to the table, each under the token of its claim, and in as few
// statements as possible. The files beside it have the queue, the statements of a batch, the record of attempts, and rows
// that the database refuses.
//
// One goroutine runs a settler. Other goroutines only reach outcomes, which has a lock.
type settler struct {
	*laneShared
	outcomes settleQueue // those that wait to be written

	sharedPause       time.Duration // see sharedPause
	reportsDuplicates bool          // see exporter.Recognising
	attempts          attemptLog
	tally             settleTally // of the current run
}

// settleTally says what became of the outcomes during one run of a settler.
type settleTally struct {
	written map[machine.State]int // by the state that the items moved to
	givenUp int                   // items that a stop has left leased
}

func newSettler(shared *laneShared, c LaneConfig) *settler {
	s := &settler{
		laneShared:  shared,
		outcomes:    settleQueue{added: make(chan struct{}, 1)},
		sharedPause: sharedPause(shared.config.ties().Databases, shared.store.Policy().Lease),
		attempts:    attemptLog{keeps: c.History},
		tally:       settleTally{written: map[machine.State]int{}},
	}
	if e, ok := c.Exporter.(exporter.Recognising); ok {
		s.reportsDuplicates = e.ReportsDuplicates()
	}
	return s
}

// add takes items with their outcomes from the sender. It never waits.
func (s *settler) add(items []machine.Item, outcomes []exporter.Outcome) {
	s.outcomes.add(items, outcomes)
}

// full reports whether so many outcomes wait that claims have to wait too.
func (s *settler) full() bool { return s.outcomes.depth() >= 4*settleBound }

// run writes outcomes until noMore is closed and all are written. If ctx ends first, the other items stay leased. awaited
// says that the claims wait for settles.
func (s *settler) run(ctx context.Context, noMore <-chan struct{}, awaited bool) settleTally {
	s.tally = settleTally{written: map[machine.State]int{}}
	unwritten := s.refused.unwritten
	var began time.Time // the latest settle
	ending := false
	for {
		select {
		case <-noMore:
			if !ending {
				unwritten.Hurry()
			}
			ending = true
		default:
			s.gather(ctx, noMore, began, awaited)
		}
		batch := s.outcomes.take()
		if len(batch) > 0 {
			began = time.Now()
			left := s.write(ctx, batch)
			unwritten.Add(left, time.Now())
			s.observers.emit(settleEnded{batch: batch, waiting: left, began: began})
			s.flow.Free() // the claimer may be waiting for room
		}
		if s.writeNextPart(ctx) || len(batch) > 0 {
			continue
		}
		if ending || ctx.Err() != nil {
			s.giveUpRefused(ctx)
			return s.tally
		}
		await(ctx, unwritten.Before(time.Time{}), noMore, s.outcomes.added)
	}
}

// These are the least times from one settle to the next, so that the outcomes of calls that end one after the other
// share a commit. An outcome that comes after a quiet time is written at once.
const (
	settlePause = 5 * time.Millisecond
	// acceptPause is for a few accepted items, for which nothing waits. A settle costs the server as much as twenty
	// more items in it.
	acceptPause = 100 * time.Millisecond
	// linePause takes its place in an ordered lane, where another relay's items may wait without this one knowing.
	linePause = 25 * time.Millisecond
)

// sharedPause is acceptPause for one of several relays in a process. Together they settle no more often than one would, as far
// as a short delay allows.
func sharedPause(relays int, lease time.Duration) time.Duration {
	return min(time.Duration(relays)*acceptPause, 500*time.Millisecond, lease/20)
}

// hurry says that an item waits in its line, so the outcomes of the calls in flight, and of the next claim, must not
// linger. It never waits.
func (s *settler) hurry() { s.outcomes.hurry(time.Now().Add(linePause + 2*s.flow.Usual())) }

// gather waits for further outcomes if the last settle has just begun. While items wait for others in their line, it
// doesn't: the next one is due when this one is settled.
func (s *settler) gather(ctx context.Context, noMore <-chan struct{}, began time.Time, awaited bool) {
	if s.order == machine.StopTheLine {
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
		case <-noMore:
		case <-timer.C:
		}
		return false
	}
	until := s.lingerUntil(began)
	for s.lingers(awaited) && woken(until, s.outcomes.added) {
	}
	if !s.ordered() {
		woken(began.Add(settlePause), nil)
	}
}

// lingerUntil returns how long outcomes may linger after a settle that began at began.
func (s *settler) lingerUntil(began time.Time) time.Time {
	if s.ordered() {
		return began.Add(linePause)
	}
	until := began.Add(max(acceptPause, s.sharedPause))
	if soon := time.Now().Add(acceptPause); s.sharedPause > acceptPause && soon.After(until) {
		return soon // the other calls of its claim end about now
	}
	return until
}

// lingers reports whether the outcomes that wait may do so for acceptPause. They may not if a crash would make their
// items uncertain, or if the sieve waits for its turn.
func (s *settler) lingers(awaited bool) bool {
	_, sifting := s.refused.unwritten.Size()
	return !awaited && !s.limits.Once && !sifting && s.outcomes.linger()
}

// write settles a batch, with one statement for each kind of outcome, and returns the outcomes that are left because the
// statements fail for some of their rows. It retries until the database responds, which is harmless thanks to the
// fence.
func (s *settler) write(ctx context.Context, batch []settlement) (left []settlement) {
	store, batch := s.ofThisHistory(batch)
	if len(batch) == 0 {
		return nil
	}
	wary := s.refused.unwritten.Wary(time.Now())
	guarded := func(ctx context.Context, do func(context.Context, *machine.Store) error) error {
		return s.hangs.run(ctx, store, wary, do)
	}
	for failures := 0; ; failures++ {
		if now := s.home.Current(); now == nil || now.Home().History != store.Home().History {
			s.observers.emit(outcomesLost(len(batch)))
			s.trouble.works(s.log, s.name, StepSettle)
			return nil
		}
		s.recordAttempts(ctx, store, batch)
		left, _, err := s.tryWrite(ctx, store, batch, failures == 0, guarded)
		if err == nil {
			s.trouble.works(s.log, s.name, StepSettle)
			s.progress.advance()
			s.wakeSuccessors(ctx, s.endsOfRuns(batch))
			return left
		}
		if ctx.Err() != nil {
			s.giveUp(len(batch), err)
			return nil
		}
		s.home.Suspect()
		s.trouble.failed(s.log, s.name, StepSettle, "outcomes were not written", err)
		wait(ctx, machine.Jitter(min(50*time.Millisecond<<min(failures, 6), 2*time.Second)))
	}
}

// ofThisHistory returns the store that settles, and the part of the batch that was claimed in its history. The others were
// claimed in a history that the database has left. Here, their outdated claims could look current.
func (s *settler) ofThisHistory(batch []settlement) (*machine.Store, []settlement) {
	store := s.withHorizon(s.home.Current())
	foreign := func(one settlement) bool { return store == nil || one.item.History != store.Home().History }
	if !slices.ContainsFunc(batch, foreign) {
		return store, batch
	}
	ours := slices.DeleteFunc(slices.Clone(batch), foreign)
	s.observers.emit(outcomesLost(len(batch) - len(ours)))
	return store, ours
}

// tryWrite writes a batch once. left are the outcomes that still wait, since their statement has failed with failure, or
// has skipped them. err reports that settles don't work for any row. first reports that no try has failed before.
func (s *settler) tryWrite(ctx context.Context, store *machine.Store, batch []settlement, first bool, run runner) (left []settlement, failure, err error) {
	changed, failure := s.writeBatch(ctx, byKind(batch, s.store.Policy()).told(s.reportsDuplicates), run)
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
	for _, one := range batch {
		if standing[one.item.Ref()] {
			left = append(left, one)
		}
	}
	stale := len(batch) - changed - len(left)
	if stale > 0 && (!first || failure != nil) { // a statement may have written outcomes although its reply was lost
		stale = s.countOvertaken(ctx, store, batch)
	}
	if stale > 0 {
		s.observers.emit(outcomesLate(stale))
	}
	s.home.Suspect()
	if failure == nil {
		failure = stuckrows.ErrUnchanged
	}
	return left, failure, nil
}

// writeBatch runs the statements of a batch, and returns how many items they have changed.
func (s *settler) writeBatch(ctx context.Context, batch *settleBatch, run runner) (changed int, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	err = batch.run(ctx, run, func(state machine.State, ids []int64) {
		changed += len(ids)
		s.tally.written[state] += len(ids)
		s.due.Settled(state, ids, batch.delays)
		s.observers.emit(itemsSettled{state: state, ids: ids, codes: batch.codes})
	})
	return changed, err
}

// countOvertaken returns how many items of a batch were claimed again. That is only a figure, so an error counts as none.
func (s *settler) countOvertaken(ctx context.Context, store *machine.Store, batch []settlement) int {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	n, err := store.Overtaken(ctx, claims(batch))
	if err != nil {
		s.log.Debug("late outcomes not counted", "error", err)
	}
	return n
}

// endsOfRuns returns the settlements after which a line may be free. A run's items are settled in their order.
func (s *settler) endsOfRuns(batch []settlement) (ends []settlement) {
	if !s.ordered() {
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
func (s *settler) wakeSuccessors(ctx context.Context, batch []settlement) {
	if !s.ordered() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	items := make([]machine.Item, len(batch))
	for i := range batch {
		items[i] = batch[i].item
	}
	if s.due.WakeSuccessors(ctx, items) {
		s.hurry() // others may wait behind these
	}
}

// giveUp gives up outcomes when the time for a stop is over.
func (s *settler) giveUp(items int, why error) {
	if items == 0 {
		return
	}
	s.tally.givenUp += items
	s.log.Error("outcomes not written before the shutdown", "items", items, "error", why,
		"hint", "these items are sent again after their leases have expired, under the same identifiers")
}
