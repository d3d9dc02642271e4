package due

import (
	"context"
	"math"
	"time"

	"github.com/weir-relay/weir/machine"
)

// A sweep reads all open items of a lane, page by page. It finds those that no wake names: a backlog, and what committed
// while the relay didn't stream. reasons.go says when there is one.

// SweepDue reports whether a sweep has a page to read at now.
func (l *Lane) SweepDue(now time.Time) bool {
	if at := l.taker.linesAt; !at.IsZero() && !now.Before(at) {
		l.taker.linesAt = time.Time{}
		l.Sweep(LineMayBeFree)
	}
	if l.postponed.Load() && !l.stalled() {
		l.postponed.Store(false)
		l.queue.RequestSweep()
	}
	return l.queue.SweepDue(now)
}

// PageReader claims or reads the due items that follow the item after. It returns their number, and the last one's id.
type PageReader func(claimant machine.Claimer, after int64) (found int, last int64, err error)

// ReadPage takes the sweep a page further. It tells read where the page begins; a full one has n items.
func (l *Lane) ReadPage(ctx context.Context, claimant machine.Claimer, n int, read PageReader) error {
	if l.queue.SweepCursor() == 0 {
		if err := l.beginSweep(ctx); err != nil {
			return err
		}
	}
	after := l.queue.SweepCursor()
	found, last, err := read(l.inSweep(claimant), after)
	if err != nil {
		l.queue.SweepFailed()
		l.paging.Store(false)
		return err
	}
	l.sweepAgainBehind(found)
	if found < n {
		last = 0
		if after < l.taker.headsEnd-1 { // only the heads have ended
			last = l.taker.headsEnd - 1
		}
	}
	wasPaging := l.paging.Swap(last > 0)
	if last > 0 && !wasPaging && !l.streaming() {
		l.lanes.news.notify() // the lookout finds new items while the sweep lasts
	}
	complete, lasted := l.queue.Swept(last, time.Now())
	if !complete {
		return nil
	}
	return l.endSweep(ctx, lasted)
}

// inSweep returns the claimant for a statement of the current sweep.
func (l *Lane) inSweep(claimant machine.Claimer) machine.Claimer {
	claimant.Heads = l.taker.heads
	claimant.HeadsEnd = l.taker.headsEnd
	return l.searcher(claimant)
}

// beginSweep reads which transactions may still hide items from the pass that begins, and then the bookmark's heads.
// IN THIS ORDER, the heads have the items of all transactions that had ended. Passes repeat until the others have too.
func (l *Lane) beginSweep(ctx context.Context) error {
	asked := time.Now()
	xmin := uint64(math.MaxUint64) // none is running, so the first pass is complete
	var next uint64
	var err error
	switch {
	case l.lanes.pollsOften.Load(): // the next poll finds their items, and this sweep needn't write
	case l.stalled():
		l.postponed.Store(true)
	default:
		xmin, next, err = l.config.Store.SnapshotBounds(ctx)
	}
	if err != nil {
		return err
	}
	l.queue.SweepBegan(xmin, next, asked)
	l.taker.heads, l.taker.headsEnd, err = l.heads(ctx)
	l.sweepAgainBehind(len(l.taker.heads))
	return err
}

// always is longer than any item waits.
const always = 100 * 365 * 24 * time.Hour

// endSweep sets timers for the items that aren't due yet, after a sweep that has lasted so long.
func (l *Lane) endSweep(ctx context.Context, lasted time.Duration) error {
	l.config.Events.Swept()
	l.queue.LookupBegan()
	defer l.queue.LookedUp()
	since := always
	if l.config.Keyed || l.Sorted() { // items that wait for the turn of their key were due before
		since = lasted + time.Second
	}
	next, err := l.config.Store.NextDue(ctx, l.inSweep(l.config.Claimant()), since, Bound)
	if err == nil {
		l.queue.SweepEnded(next, time.Now())
	}
	l.sweepAgainBehind(len(next))
	return err
}

// unwokenLongest is how long the next item in a line waits for a lane that sends, if the relay that has settled the one
// before has stopped without sending it.
const unwokenLongest = 10 * time.Second

// sweepAgainBehind makes an ordered lane sweep again after unwokenLongest, since others may wait behind the items that
// were found.
func (l *Lane) sweepAgainBehind(found int) {
	if l.ordered() && found > 0 && l.taker.linesAt.IsZero() {
		l.taker.linesAt = time.Now().Add(unwokenLongest)
	}
}
