package arrivals

import (
	"math"
	"slices"
	"time"
)

// These limit the gaps among the ids that were read.
const (
	gapsMost = 1000 // the lowest ones are given up
	// gapLeast is how long a gap stays at least: a statement takes its row's id before its transaction has one.
	gapLeast = time.Second
)

// span is the ids from low to high, both included.
type span struct{ low, high int64 }

// unread is the ids whose rows no look has seen. Transactions don't commit in the order of their ids, so there are
// gaps. A gap is closed once every transaction has ended that may have its id.
//
// Invariant: spans ascend and don't overlap, and the last one is endless.
type unread struct {
	spans   []span
	closing closing
}

// closing is the gaps that wait to be closed together.
type closing struct {
	below int64     // they have lower ids
	next  uint64    // only transactions with lower ids can fill them
	since time.Time // when that was known
}

func unreadFrom(id int64) *unread { return &unread{spans: []span{{low: id, high: math.MaxInt64}}} }

// next returns the id above all that were read.
func (u *unread) next() int64 { return u.spans[len(u.spans)-1].low }

// skip gives up the ids from next to below id.
func (u *unread) skip(id int64) { u.spans[len(u.spans)-1].low = max(u.next(), id) }

// newestFirst returns the bounds of the spans.
func (u *unread) newestFirst() (lows, highs []int64) {
	for _, s := range slices.Backward(u.spans) {
		lows = append(lows, s.low)
		highs = append(highs, s.high)
	}
	return lows, highs
}

// read removes ids, which must ascend and be unread.
func (u *unread) read(ids []int64) {
	left := make([]span, 0, len(u.spans))
	for _, s := range u.spans {
		for ; len(ids) > 0 && ids[0] <= s.high; ids = ids[1:] {
			if ids[0] > s.low {
				left = append(left, span{low: s.low, high: ids[0] - 1})
			}
			s.low = min(ids[0], math.MaxInt64-1) + 1
		}
		if s.low <= s.high {
			left = append(left, s)
		}
	}
	u.spans = left[max(0, len(left)-gapsMost-1):]
}

// close closes the gaps that nobody can fill any more, after a look that has read all there was. In its snapshot, all
// transactions below xmin had ended, and none from next on had begun.
func (u *unread) close(xmin, next uint64, now time.Time) {
	if xmin < u.closing.next || now.Sub(u.closing.since) < gapLeast {
		return
	}
	u.closeBelow(u.closing.below)
	u.closing = closing{below: u.next(), next: next, since: now}
}

func (u *unread) closeBelow(id int64) {
	u.spans = slices.DeleteFunc(u.spans, func(s span) bool { return s.high < id })
}
