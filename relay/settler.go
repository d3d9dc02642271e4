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

// settler is the third part of a lane. It settles items: it writes their outcomes to the table, each guarded by the
// fencing token of its claim, in as few statements as possible. The other settler_*.go files cover its queue, the
// statements of a batch, the record of attempts, and rows that the database refuses.
//
// One goroutine runs a settler. Other goroutines only use the field outcomes, which has its own lock.
type settler struct {
	*laneShared
	outcomes settleQueue // those that wait to be written

	sharedPause       time.Duration // see the function sharedPause
	reportsDuplicates bool          // see exporter.Recognising
	attempts          attemptLog
	tally             settleTally // of the current run
}

// settleTally says what became of the outcomes during one run of a settler.
type settleTally struct {
	written map[machine.State]int // by the state that the items moved to
	givenUp int                   // items that were left leased at shutdown, with their outcomes unsaved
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
func (s *settler) full() bool { return s.outcomes.depth() >= 4*maxSettleBatch }

// run writes outcomes until noMore is closed and all are written. If ctx ends first, the remaining items stay leased.
// awaited says that the caller waits for the outcomes to be saved, so they aren't delayed to form larger batches.
func (s *settler) run(ctx context.Context, noMore <-chan struct{}, awaited bool) settleTally {
	s.tally = settleTally{written: map[machine.State]int{}}
	unwritten := s.refused.unwritten
	var began time.Time // when the latest settle began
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

// These are the minimum intervals between settles, so that the outcomes of calls that end in quick succession share a
// commit. An outcome that arrives after an idle period is written at once.
const (
	settlePause = 5 * time.Millisecond
	// acceptPause applies while only a few accepted items wait, and nothing depends on them. It pays to wait: a
	// settle's fixed cost on the server equals that of twenty items.
	acceptPause = 100 * time.Millisecond
	// linePause replaces acceptPause in an ordered lane. It is shorter, since another relay may be waiting to send the
	// next item, which this relay can't see.
	linePause = 25 * time.Millisecond
)

// sharedPause returns the pause that replaces acceptPause if a process runs several relays, one for each database.
// Together they should settle no more often than a single relay would, but the delay is capped.
func sharedPause(relays int, lease time.Duration) time.Duration {
	return min(time.Duration(relays)*acceptPause, 500*time.Millisecond, lease/20)
}

// hurry tells the settler that an item waits for its predecessor to be settled. The outcomes of the calls in flight,
// and of the next claim, are then written without delay. hurry never blocks.
func (s *settler) hurry() { s.outcomes.hurry(time.Now().Add(linePause + 2*s.flow.Usual())) }

// gather waits for more outcomes if the previous settle began only a moment ago, so that they share a statement. It
// doesn't wait while items wait for their predecessors, since each becomes due only when its predecessor is settled.
func (s *settler) gather(ctx context.Context, noMore <-chan struct{}, began time.Time, awaited bool) {
	if s.order == machine.StopTheLine {
		return
	}
	// woken waits until the given time, and reports whether signal came first.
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

// lingerUntil returns until when outcomes may be delayed, given the time at which the previous settle began.
func (s *settler) lingerUntil(began time.Time) time.Time {
	if s.ordered() {
		return began.Add(linePause)
	}
	until := began.Add(max(acceptPause, s.sharedPause))
	if soon := time.Now().Add(acceptPause); s.sharedPause > acceptPause && soon.After(until) {
		return soon // the other calls of the same claim are about to end, so wait for their outcomes too
	}
	return until
}

// lingers reports whether the queued outcomes may be delayed for acceptPause. They may not if one is urgent, if the
// caller waits for them, if a crash would make their items uncertain, or if the sieve has outcomes to retry.
func (s *settler) lingers(awaited bool) bool {
	_, sifting := s.refused.unwritten.Size()
	return !awaited && !s.limits.Once && !sifting && s.outcomes.linger()
}

// write settles a batch, with one statement for each kind of outcome. It returns the outcomes that remain unsaved
// because the database refuses some of their rows. It retries until the database responds. That is harmless, since the
// fencing token keeps an outcome from being applied twice.
func (s *settler) write(ctx context.Context, batch []settlement) (left []settlement) {
	store, batch := s.forCurrentHistory(batch)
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
		s.trouble.failed(s.log, s.name, StepSettle, "the outcomes of sent items weren't saved", err)
		wait(ctx, machine.Jitter(min(50*time.Millisecond<<min(failures, 6), 2*time.Second)))
	}
}

// forCurrentHistory returns the store with which to settle, and the outcomes whose items were claimed in that store's
// history (timeline). It discards the others, which were claimed before a failover or a restore. The new timeline may
// have issued their tokens again, so their outdated claims could look current.
func (s *settler) forCurrentHistory(batch []settlement) (*machine.Store, []settlement) {
	store := s.withHorizon(s.home.Current())
	foreign := func(one settlement) bool { return store == nil || one.item.History != store.Home().History }
	if !slices.ContainsFunc(batch, foreign) {
		return store, batch
	}
	ours := slices.DeleteFunc(slices.Clone(batch), foreign)
	s.observers.emit(outcomesLost(len(batch) - len(ours)))
	return store, ours
}

// tryWrite makes one try at writing a batch. first says that no earlier try has failed.
//
// left has the outcomes that remain unsaved, because their statement failed or skipped them, and failure is the cause.
// err is set instead if the problem isn't particular rows: no settle works at all.
func (s *settler) tryWrite(ctx context.Context, store *machine.Store, batch []settlement, first bool, run runner) (left []settlement, failure, err error) {
	changed, failure := s.writeBatch(ctx, byKind(batch, s.store.Policy()).markNew(s.reportsDuplicates), run)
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
	// A statement whose reply was lost may have saved outcomes, which would look stale here. So ask the database.
	if stale > 0 && (!first || failure != nil) {
		stale = s.countReclaimed(ctx, store, batch)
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

// countReclaimed returns how many items of a batch were claimed again. The number is only for metrics and the log, so
// after an error it is 0.
func (s *settler) countReclaimed(ctx context.Context, store *machine.Store, batch []settlement) int {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	n, err := store.Overtaken(ctx, claims(batch))
	if err != nil {
		s.log.Debug("late outcomes not counted", "error", err)
	}
	return n
}

// endsOfRuns returns the settlements that may unblock a waiting item: those without a successor in their run. The items
// of a run are settled in order.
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
		s.hurry() // more items may wait behind the woken ones
	}
}

// giveUp counts and logs outcomes that are still unsaved when the time allowed for the shutdown is over.
func (s *settler) giveUp(items int, why error) {
	if items == 0 {
		return
	}
	s.tally.givenUp += items
	s.log.Error("the outcomes of sent items weren't saved before the shutdown", "items", items, "error", why,
		"hint", "these items are sent again after their leases have expired, under the same identifiers")
}
