package subscription

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/inserted"
)

const (
	// A table is bloated if a search reads more pages in vain.
	bloatedPages = 20
	// A bloated table is searched again after this time for each such page, to find rows that an UPDATE has made pending.
	pausePerPage       = time.Millisecond
	longestSearchPause = 30 * time.Second
	// A stream that lags by less than this, or than a quarter of that pause, is still better than searching.
	harmlessLag = 100 * time.Millisecond
)

// announcements spare a mover the search for pending rows while dead rows make that expensive, as beside an old snapshot.
// The mover then looks up only the rows that the WAL has announced. The WAL has them in the order of their commits, so no
// row is announced before an earlier one of its key, whatever their values of order_by.
//
// The WAL announces no UPDATE, since a publication of updates can make the application's writes fail. So this way is only
// for a table without drafts: an inspection reads the rows from before the list's epoch, and each later row stays in the
// list until a move has seen that it is no draft.
//
// Invariant, while fingerprint isn't "" and the list has this epoch: each row that was inserted as pending is moved, or in
// a held line, or in the list, or yet to be announced, or from a transaction in unannounced.
type announcements struct {
	list       *inserted.List
	inspection inspection

	// These are about the latest search.
	wastedPages  int64
	announceable bool // the table is bloated, and the WAL can announce its rows
	searchedAt   time.Time
	pause        time.Duration // until the next one

	fingerprint string
	epoch       uint64
	unannounced []int64 // still running since the epoch's first search; the stream may have passed their commits before
}

// news is what the WAL has announced before a move.
type news struct {
	inserted.Rows
	gapless bool // the invariant holds for these rows
}

// keysToCheck returns the rows among which a search has to look for drafts.
func (n news) keysToCheck() []string {
	if !n.gapless {
		return nil
	}
	return n.Keys
}

func (a *announcements) bloated() bool { return a.wastedPages > bloatedPages }

// searchCanWait reports whether the relay that reads the WAL hears of new rows in time, and no search is due anyway.
func (a *announcements) searchCanWait(relay inserted.State) bool {
	return a.announceable && relay.Lag < max(harmlessLag, a.pause/4) && time.Since(a.searchedAt) < a.pause
}

func (a *announcements) read(relay inserted.State) news {
	rows := a.list.Read()
	return news{Rows: rows, gapless: relay.Streaming && a.fingerprint != "" && rows.Epoch == a.epoch}
}

// suffice reports whether a move needs to look at no other rows than these.
func (a *announcements) suffice(n news, relay inserted.State) bool {
	return n.gapless && a.inspection.passed && a.searchCanWait(relay)
}

func (a *announcements) makeSearchDue() { a.pause = 0 }

// distrust has moves search until one of them has emptied the table.
func (a *announcements) distrust() { a.fingerprint = "" }

// lookedUp takes in a move of announced rows.
func (a *announcements) lookedUp(n news, r lookUp) {
	if r.blocked {
		a.distrust()
	} else if !r.more() {
		a.list.Drop(n.Rows, r.running)
	}
}

// searched takes in a move that has read the table. n was read before it. emptied says that it has left no row.
func (a *announcements) searched(n news, f findings, emptied bool) {
	complete := emptied && f.fingerprint != ""
	if n.gapless && complete {
		a.list.Drop(n.Rows, f.running)
	}
	a.distrust()
	a.wastedPages = f.wastedPages
	a.announceable = a.bloated() && f.keyColumns != nil
	a.searchedAt = time.Now()
	a.pause = min(time.Duration(f.wastedPages)*pausePerPage, longestSearchPause)
	if a.bloated() && n.gapless && f.keyColumns == nil {
		a.inspection.foundDraft()
	}
	if !a.announceable || a.inspection.failed() {
		a.list.Watch(0, nil)
		return
	}
	a.list.Watch(f.table, f.keyColumns)
	if !complete {
		return
	}

	a.fingerprint = f.fingerprint
	before := len(a.unannounced)
	a.unannounced = slices.DeleteFunc(a.unannounced, func(xid int64) bool { return !slices.Contains(f.running, xid) })
	if n.Epoch != a.epoch || len(a.unannounced) < before || !a.inspection.isFor(f.fingerprint) {
		a.inspection.restart(f.fingerprint)
	}
	if n.Epoch != a.epoch {
		a.epoch = n.Epoch
		a.unannounced = f.running
	}
}
