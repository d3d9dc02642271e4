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
)

// shortcut spares a mover the search for pending rows while dead rows make that expensive, as beside an old snapshot. The
// mover then looks up only the rows that the WAL has announced. The WAL has them in the order of their commits, so no row
// is announced before an earlier one of its key, whatever their values of order_by.
//
// The WAL announces no UPDATE, since a publication of updates can make the application's writes fail. So the shortcut is
// only for a table without drafts: an inspection reads the rows from before the epoch, and each later row stays in the
// list until a move has seen that it is no draft.
//
// Invariant, while basis isn't "" and the list has this epoch: each row that was inserted as pending is moved, or in a held
// line, or in the list, or yet to be announced, or from a transaction in unannounced.
type shortcut struct {
	list       *inserted.List
	inspection inspection

	// These are about the latest search.
	wastedPages  int64
	announceable bool // the table is crowded, and the WAL can announce its rows
	searchedAt   time.Time
	pause        time.Duration // until the next one

	basis       string
	epoch       uint64
	unannounced []int64 // still running since the epoch's first search; the stream may have passed their commits before
}

func (s *shortcut) crowded() bool { return s.wastedPages > crowdedPages }

// searchCanWait reports whether the relay that reads the WAL hears of new rows in time, and no search is due anyway.
func (s *shortcut) searchCanWait(relay inserted.State) bool {
	return s.announceable && relay.Lag < max(harmlessLag, s.pause/4) && time.Since(s.searchedAt) < s.pause
}

// prepare fills in a request's hints, and returns the rows to pass to learn.
func (s *shortcut) prepare(q *request, relay inserted.State) inserted.Rows {
	rows := s.list.Read()
	if !relay.Streaming || s.basis == "" || rows.Epoch != s.epoch {
		return rows
	}
	q.announced = rows.Keys
	q.unannounced = append([]int64{}, s.unannounced...)
	if s.inspection.passed && s.searchCanWait(relay) {
		q.basis = s.basis
	}
	return rows
}

// learn takes in the reply of a move that prepare has prepared.
func (s *shortcut) learn(rows inserted.Rows, q request, r reply) {
	s.basis = r.basis
	if q.announced != nil && r.basis != "" && !r.More {
		s.list.Drop(rows, r.running)
	}
	if !r.searched {
		return
	}
	s.wastedPages = r.wastedPages
	s.announceable = s.crowded() && r.keyColumns != nil
	s.searchedAt = time.Now()
	s.pause = min(time.Duration(r.wastedPages)*pausePerPage, longestSearchPause)
	if s.crowded() && q.announced != nil && r.keyColumns == nil {
		s.inspection.foundDraft()
	}
	if !s.announceable || s.inspection.failed() {
		s.list.Watch(0, nil)
		s.basis = ""
		return
	}
	s.list.Watch(r.table, r.keyColumns)
	if r.basis == "" || r.More {
		s.basis = ""
		return
	}
	before := len(s.unannounced)
	s.unannounced = slices.DeleteFunc(s.unannounced, func(xid int64) bool { return !slices.Contains(r.running, xid) })
	if rows.Epoch != s.epoch || len(s.unannounced) < before || !s.inspection.isFor(r.basis) {
		s.inspection.restart(r.basis)
	}
	if rows.Epoch != s.epoch {
		s.epoch = rows.Epoch
		s.unannounced = r.running
	}
}
