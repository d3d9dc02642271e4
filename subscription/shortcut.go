package subscription

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/inserted"
)

const (
	// A table is crowded if a search reads more pages in vain.
	crowdedPages = 20
	// A crowded table is searched again after this time for each such page, to find rows that an UPDATE has made pending.
	pausePerPage       = time.Millisecond
	longestSearchPause = 30 * time.Second
	// A stream that lags by less than this, or than a quarter of that pause, is still better than searching.
	harmlessLag = 100 * time.Millisecond
	// After a draft was seen, every move searches for this long.
	pauseAfterDraft = time.Hour
)

// shortcut spares a mover the search for pending rows while dead rows make that expensive, as beside an old snapshot. The
// mover then looks up only the rows that the WAL has announced. The WAL has them in the order of their commits, so no row
// is announced before an earlier one of its key, whatever their values of order_by.
//
// The WAL announces no UPDATE, so a table with drafts (see weir.draft_sql) gets no shortcut. One search inspects the table
// for them first, and each later row stays in the list until a look-up has seen that it is none.
//
// Invariant, while basis isn't "" and the list has this epoch: each row that was inserted as pending is moved, or in a held
// line, or in the list, or yet to be announced, or from a transaction in unannounced.
type shortcut struct {
	list *inserted.List

	crowded    bool
	searchedAt time.Time
	pause      time.Duration // between two searches

	basis       string
	epoch       uint64
	unannounced []int64 // still running since the epoch's first search; the stream may have passed their commits before

	inspected string // the basis under which the table had no draft
	draftAt   time.Time
}

// prepare fills in a request's hints, and returns the rows to pass to learn.
func (s *shortcut) prepare(q *request, relay inserted.State) inserted.Rows {
	rows := s.list.Read()
	q.crowded = s.crowded
	heard := (relay.Streaming || relay.Standby) && relay.Lag < max(harmlessLag, s.pause/4)
	complete := s.basis != "" && rows.Epoch == s.epoch
	if !heard || !complete {
		return rows
	}
	if s.inspected != s.basis {
		q.basis = s.basis
	} else if time.Since(s.searchedAt) < s.pause {
		q.announced = rows.Keys
		q.unannounced = s.unannounced
		q.basis = s.basis
	}
	return rows
}

// learn takes in the reply of a move that has looked at the table.
func (s *shortcut) learn(rows inserted.Rows, q request, r reply) {
	s.basis = r.basis
	if !r.searched {
		if r.basis != "" && !r.More {
			s.list.Drop(rows, r.running)
		}
		return
	}
	s.searchedAt = time.Now()
	s.pause = min(time.Duration(r.wastedPages)*pausePerPage, longestSearchPause)
	s.crowded = r.wastedPages > crowdedPages
	if s.crowded && q.basis != "" && r.keyColumns == nil {
		s.draftAt = time.Now()
	}
	if !s.crowded || r.keyColumns == nil || time.Since(s.draftAt) < pauseAfterDraft {
		s.list.Watch(0, nil)
		s.basis = ""
		return
	}
	s.list.Watch(r.table, r.keyColumns)
	switch {
	case r.basis == "" || r.More:
		s.basis = ""
	case rows.Epoch != s.epoch:
		s.epoch = rows.Epoch
		s.unannounced = r.running
		s.inspected = ""
	default:
		before := len(s.unannounced)
		s.unannounced = slices.DeleteFunc(s.unannounced, func(xid int64) bool { return !slices.Contains(r.running, xid) })
		if q.announced == nil && q.basis == r.basis {
			s.inspected = r.basis
		} else if len(s.unannounced) < before {
			s.inspected = ""
		}
	}
}
