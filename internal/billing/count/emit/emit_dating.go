package emit

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file keeps one row from deciding when all usage of its window is billed. An item has the time of its latest usage,
// with these exceptions:
//
//  1. A sum isn't dated after now, and waits for its window to begin. Otherwise one row from a fast clock would take the
//     others into the future, where they wait, or miss a cancellation.
//  2. A flushed sum is dated before the current minute, if its window has usage from then on the same line. A flush
//     announces a change, and the provider may end the line at the start of that change's minute.
//  3. Unique keys aren't dated far ahead within their line. A maximum with such a row is held: it may be a planned level.
//
// dating.stamp then keeps the time away from the line's edges. Package divide says what an edge that is learnt
// later does to usage that was dated ahead.

// longestAhead is how far ahead a window may begin without looking like a producer's mistake. One that is further ahead
// waits too, so that a correction leaves nothing to send, and the warning "future" names it meanwhile. But if it has
// emitted something, its next item joins those in quarantine: it must not go out by itself without them.
const longestAhead = 24 * time.Hour

// AheadSQL holds for a row w of weir.windows that is a sum, and waits for its beginning.
const AheadSQL = `(w.aggregate IN ('sum', 'count') AND w.held IS NULL AND w.from_at > now()
                   AND (w.from_at <= now() + interval '24 hours' OR w.emitted = 0 AND w.total <> 0))`

// isAhead is the same as AheadSQL. A window that is held has to be judged again, or it would stay held.
func (w *dueWindow) isAhead(now time.Time) bool {
	isNear := w.from.After(now) && !w.isFarAhead(now)
	return !w.wasHeld && (w.isSum() && isNear || w.waitsFarAhead(now))
}

func (w *dueWindow) isFarAhead(now time.Time) bool { return w.from.Sub(now) > longestAhead }

// waitsFarAhead reports whether the window is a sum that is far ahead, and has usage for its first item.
func (w *dueWindow) waitsFarAhead(now time.Time) bool {
	return w.isSum() && w.isFarAhead(now) && w.emitted.IsZero() && !w.total.IsZero()
}

// hasRowFarAhead reports whether the window's latest usage is. That of a peak may have begun long ago.
func (w *dueWindow) hasRowFarAhead(now time.Time) bool { return w.lastAt.Sub(now) > longestAhead }

// isPremature reports whether the window is a peak or a level that is far ahead, and has sent nothing. No later row can take
// those back, so it is held, and weir.write_off_usage can remove it.
func (w *dueWindow) isPremature(now time.Time) bool {
	return (w.isPeak() || w.isLevel()) && w.isFarAhead(now) && w.revision == 0
}

// awaitBeginning puts off a window that is ahead.
func (w *dueWindow) awaitBeginning(now time.Time) postponement {
	if w.isFarAhead(now) { // without earlyAt, a correction wakes it
		return postponement{place: w.place, nextAt: w.from}
	}
	return postponement{place: w.place, nextAt: ledger.Later(w.nextAt, w.from), earlyAt: w.from}
}

// itemStamp returns the timestamp of the window's next item.
func (w *dueWindow) itemStamp(now time.Time) time.Time {
	d := w.dating
	if w.isSum() && w.hasBegun(now) {
		d.usedAt = ledger.Later(d.usedAt, w.billedAt) // a correction goes where the items before it went
		d.usedAt = ledger.Earlier(d.usedAt, now)
	}
	if w.aggregate == "unique" && w.hasRowFarAhead(now) && w.hasBegun(now) {
		d.usedAt = ledger.Later(now, w.billedAt) // a key counts in its period, whenever it appears
	}
	minute := now.Truncate(time.Minute)
	usedBefore := w.firstAt.Before(minute) && w.line.begins.Before(minute)
	if w.isFlushed && w.addsUp() && usedBefore {
		d.usedAt = ledger.Earlier(d.usedAt, minute.Add(-time.Second))
	}
	return d.stamp()
}

// hasBegun reports whether both the window and its line have.
func (w *dueWindow) hasBegun(now time.Time) bool {
	return !w.from.After(now) && !w.line.begins.After(now)
}

// noteStamp records the timestamp of a new item. A late edge finds the windows whose items may be on its wrong side by
// first_at and billed_at, so those two keep enclosing all items.
func (w *dueWindow) noteStamp(o *outcome, stamp, now time.Time) {
	o.billedAt = stamp
	if w.addsUp() && w.billedAt.Before(w.line.ends) {
		o.billedAt = ledger.Later(stamp, w.billedAt)
	}
	datedBack := w.isSum() || w.aggregate == "unique" && w.hasRowFarAhead(now)
	if datedBack && w.hasBegun(now) && w.firstAt.Truncate(time.Second).After(now) {
		o.firstAt = now
	}
}
