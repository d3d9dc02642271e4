package due

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/machine"
)

// This file hands the claimer the oldest ids, and takes back those that its claims have missed.

// taker is what only the claimer's goroutine uses.
type taker struct {
	lastSource  source
	heads       []int64   // machine.Claimer.Heads of the current sweep
	headsEnd    int64     // and its HeadsEnd
	linesAt     time.Time // when to sweep for lines that may be free; zero: never
	missedTurns int       // ids that were chosen in turn since such a claim last got an item
}

// source is where ids come from.
type source int

const (
	fromSweep source = iota
	fromWakes
)

// Work is what to claim next. If it is empty, call Await.
type Work struct {
	Wakes []Wake // claim these items by their ids, and then call Missed
	Page  bool   // or claim the next page of a sweep, through ReadPage
}

// Next returns what to claim, of up to n items.
func (l *Lane) Next(n int, now time.Time) Work {
	sweepDue := l.SweepDue(now)
	if l.nextSource(true, sweepDue) == fromWakes {
		if wakes := l.queue.Take(n, now); len(wakes) > 0 {
			l.taker.lastSource = fromWakes
			return Work{Wakes: wakes}
		}
	}
	l.taker.lastSource = fromSweep
	return Work{Page: sweepDue}
}

// nextSource returns where to look for items next. If there is work for both sources, they alternate.
func (l *Lane) nextSource(hasWakes, sweepDue bool) source {
	switch {
	case !sweepDue:
		return fromWakes
	case hasWakes && l.taker.lastSource == fromSweep:
		return fromWakes
	}
	return fromSweep
}

// WakesWentLast reports whether the latest Next or Sort has turned to wakes, and not to a sweep.
func (l *Lane) WakesWentLast() bool { return l.taker.lastSource == fromWakes }

// Await waits until there may be something to claim. It returns earlier at a signal on other, at the time latest unless
// that is zero, or when ctx ends.
func (l *Lane) Await(ctx context.Context, latest time.Time, other <-chan struct{}) {
	until := l.queue.Next(time.Now())
	for _, at := range []time.Time{latest, l.taker.linesAt} {
		if !at.IsZero() {
			until = earliest(until, at)
		}
	}
	timer := time.NewTimer(time.Until(until))
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-l.queue.Signal:
	case <-other:
	case <-timer.C:
	}
}

// Discard forgets all items, so that only a new sweep finds them again. It reports whether the lane has heard of open ones
// since the last call.
func (l *Lane) Discard() (heard bool) {
	l.taker = taker{}
	l.paging.Store(false)
	l.postponed.Store(false)
	sawOpen := l.sawOpen.Swap(false)
	return l.queue.Discard() || sawOpen
}

// Filter may keep items from going back into the queue. It removes them from wakes, and returns the rest of found.
type Filter func(wakes map[int64]Wake, found []machine.ItemStatus) []machine.ItemStatus

// Missed takes the wakes of the items that a claim didn't get, and puts those back that may still be open.
func (l *Lane) Missed(ctx context.Context, wakes map[int64]Wake, filter Filter) error {
	if !l.ordered() { // there most of them wait for another item
		l.config.Events.Missed(l.queue.Again(wakes, time.Now()))
	}
	return l.LookUp(ctx, wakes, filter)
}

// LookUp reads the status of items, and puts their wakes back if they are still open. filter may be nil.
func (l *Lane) LookUp(ctx context.Context, wakes map[int64]Wake, filter Filter) error {
	if len(wakes) == 0 {
		return nil
	}
	l.queue.LookupBegan()
	defer l.queue.LookedUp()
	found, err := l.config.Store.Lookup(ctx, l.config.Claimant(), slices.Collect(maps.Keys(wakes)))
	if err != nil {
		return err
	}
	l.sweepAgainBehind(len(found))
	if slices.ContainsFunc(found, func(s machine.ItemStatus) bool { return s.Behind }) {
		l.config.Events.Behind()
	}
	if filter != nil {
		found = filter(wakes, found)
	}
	hidden, stillDue := l.queue.Missed(wakes, found, time.Now())
	if stillDue > 0 {
		l.lanes.config.Home.Suspect()
	}
	l.config.Events.Missed(hidden + stillDue)
	return nil
}

// ReadDue removes the items that a claim should get from wakes, and calls show for each.
func (l *Lane) ReadDue(ctx context.Context, store *machine.Store, wakes map[int64]Wake, show func(*machine.Item, Wake)) error {
	if len(wakes) == 0 {
		return nil
	}
	return store.Due(ctx, l.config.Claimant(), slices.Collect(maps.Keys(wakes)), func(it *machine.Item) {
		show(it, wakes[it.ID])
		delete(wakes, it.ID)
	})
}
