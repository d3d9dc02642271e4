package due

import (
	"context"
	"sync/atomic"

	"github.com/weir-relay/weir/machine"
)

// start is where a lane's searches begin: an id below which it knows of no open item. From there they don't read what
// an old snapshot keeps of the settled items. It is safe for concurrent use.
//
//	raised    by each poll, to the lane's first open item
//	lowered   by whoever sees an open item below it: the lookout, Lane.Found, and at the latest the relay's next check
//	reset     for the reasons of a sweep that have fromFirst, in another history, and when the stream or the relay stops
//
// It may be wrong for a moment, as after a late commit. So only a relay that polls searches from it, since that looks
// again anyway, and the lag never depends on it.
//
// The store's bookmark (see bookmark.go) can't take its place. That never changes a result, and so can't pass the ids of
// a transaction that is still open. Every poll would then read all items that were settled since it began.
type start struct{ id atomic.Int64 }

func (s *start) get() int64 { return s.id.Load() }

func (s *start) reset() { s.id.Store(0) }

// raise records the first open item that a search has found, unless the start has changed since it was before.
func (s *start) raise(before, first int64) { s.id.CompareAndSwap(before, first) }

// lower records that an item is open, and reports whether it was below the start. An id of 0 is none.
func (s *start) lower(id int64) bool {
	for {
		current := s.id.Load()
		if id == 0 || id >= current {
			return false
		}
		if s.id.CompareAndSwap(current, id) {
			return true
		}
	}
}

// searcher returns the claimant for a statement that searches the lane's open items.
func (l *Lane) searcher(claimant machine.Claimer) machine.Claimer {
	if !l.streaming() {
		claimant.From = l.start.get()
	}
	return claimant
}

// SearchOldest returns the claimant for a statement that looks at the lane's oldest open items. After an error it is
// right too, but the statement may take longer.
func (l *Lane) SearchOldest(ctx context.Context) (machine.Claimer, error) {
	claimant := l.searcher(l.config.Claimant())
	var err error
	claimant.Heads, _, err = l.heads(ctx)
	return claimant, err
}

// Checked tells of the first open item that the relay's check has found, or 0 for none.
func (l *Lane) Checked(first int64) {
	if l.start.lower(first) && !l.streaming() {
		l.Sweep(Hidden)
	}
}
