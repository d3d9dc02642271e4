package subscription

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/inserted"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
)

// NewMover returns a follower that empties the outbox table of the named subscription. After each move it calls
// enqueued, unless that is nil, with the ids of each lane's new items.
func NewMover(db DB, name string, config Config, log *slog.Logger, enqueued func(lane string, ids []int64)) *Follower {
	f := NewFollower(db, name, config, log)
	f.mover = &mover{follower: f, db: db, name: name, enqueued: enqueued, pageSize: largestPage}
	f.cut = f.mover.move
	return f
}

// Table returns the OID of the outbox table that the follower empties. It is 0 before the first move, and for a
// subscription with a mark.
func (f *Follower) Table() uint32 { return f.table.Load() }

// Join connects a follower from NewMover to its relay. Call it before Run.
func (f *Follower) Join(relay inserted.Source) {
	f.mover.relay = &relay
	f.mover.shortcut.list = relay.Feed.NewList(f.Wake)
	f.mover.shortcut.inspection.log = f.log
}

// EmptiedAt returns the latest time at which the outbox table is known to have had no pending row. It is zero before the
// first such time, and while rows are held. It is safe for concurrent use.
func (f *Follower) EmptiedAt() time.Time {
	emptied := f.emptied.Load()
	if emptied == nil || f.mover.holding.Load() {
		return time.Time{}
	}
	return *emptied
}

// mover is the cut of a follower whose subscription is an outbox table.
type mover struct {
	follower *Follower
	db       DB
	name     string
	enqueued func(lane string, ids []int64)
	relay    *inserted.Source // nil if it only drains

	pageSize     int
	carried      carried
	shortcut     shortcut
	backlog      backlog
	holding      atomic.Bool // the latest move has left rows held
	skipsLogged  time.Time
	carefulUntil time.Time
}

const (
	largestPage = 1000
	// longestRest limits the pause in which rows gather for the next move.
	longestRest = 5 * time.Millisecond
)

var errNotApplied = errors.New("the database doesn't have its settings: run weir migrate up, as docs/relay/own-outbox.md shows")

// tableLockedError reports that a move has given way to a lock on a whole table, as of a migration. It is an ErrBusy.
type tableLockedError struct{}

func (tableLockedError) Is(target error) bool { return target == ErrBusy }

func (tableLockedError) Error() string {
	return "another transaction has locked its table or weir.outbox: end that transaction"
}

// move moves the next page of pending rows.
func (m *mover) move(ctx context.Context) (Result, error) {
	began := time.Now()
	q := request{subscription: m.name, pageSize: m.pageSize, carried: m.carried}
	q.usual = began.After(m.carefulUntil)
	if emptied := m.follower.emptied.Load(); emptied != nil {
		q.emptiedAgo = new(began.Sub(*emptied))
	}
	var relay inserted.State
	var announced inserted.Rows
	if m.relay != nil {
		relay = m.relay.State()
		if relay.History == "" {
			return Result{timed: true}, nil // the relay says why, and a person may adopt the database at any time
		}
		q.history = &relay.History
		q.messageLanes = m.relay.MessageLanes
		q.crowded = m.shortcut.crowded()
		unfinished := m.follower.latest.More && m.shortcut.basis == ""
		if relay.Standby && !unfinished && m.shortcut.searchCanWait(relay) {
			m.backlog = backlog{}
			return Result{timed: true}, nil // the relay that streams finds the rows for far less
		}
		announced = m.prepareHints(ctx, &q, relay)
	}
	if q.basis != "" && len(q.announced)+len(q.unannounced) == 0 && !m.holding.Load() {
		m.noteEmptied(began, relay, false)
		return Result{timed: true}, nil
	}

	r, err := q.call(ctx, m.db)
	switch {
	case pgerr.Is(err, "55P03"): // lock_not_available
		return Result{timed: m.follower.latest.timed}, tableLockedError{}
	case err != nil:
		m.pageSize = 1 // the page may have needed too much time or memory
		m.shortcut.basis = ""
		m.backlog = backlog{}
		return Result{}, fmt.Errorf("move rows: %w", err)
	case r.outcome == "unknown":
		return Result{}, errNotApplied
	}
	m.follower.table.Store(r.table)
	m.carried = r.carried
	switch r.outcome {
	case "busy":
		return Result{timed: r.timed}, ErrBusy
	case "copy":
		return Result{timed: true}, nil
	}
	m.announce(r.ids, r.lanes)
	m.logUnsent(r)
	if q.usual && !r.usual { // a try that fails doubles the cost, and the next would most likely fail too
		m.carefulUntil = time.Now().Add(time.Second)
	}
	m.holding.Store(r.holding)
	m.pageSize = nextPageSize(m.pageSize, r)
	if m.relay != nil {
		m.learnHints(ctx, announced, q, r)
	}
	if !r.searched { // a search is still to come
		r.quiet = false
		r.timed = true
	}
	if r.More {
		return r.Result, nil
	}
	m.noteEmptied(began, relay, r.searched)
	// Most of a small move's cost is the same for any number of rows. So once rows arrive faster than one for each
	// move, the database gets half as much time for itself, and the moves grow.
	if r.reached > 1 {
		_ = wait.For(ctx, min(time.Since(began)/2, longestRest)) // the caller notices the end of ctx
	}
	return r.Result, nil
}

// prepareHints tells a request where the rows are, if that is known, and returns the rows to pass to learnHints.
func (m *mover) prepareHints(ctx context.Context, q *request, relay inserted.State) inserted.Rows {
	if m.backlog.hasRows() {
		m.backlog.prepare(q)
		return inserted.Rows{}
	}
	rows := m.shortcut.prepare(q, relay)
	if q.announced != nil && !m.shortcut.inspection.passed {
		m.shortcut.basis = "" // until a search has followed this step
		m.logLostHint(m.shortcut.inspection.step(ctx, m.db, m.name, m.shortcut.wastedPages))
	}
	return rows
}

// learnHints takes in the reply of a move that has looked at the table.
func (m *mover) learnHints(ctx context.Context, rows inserted.Rows, q request, r reply) {
	if m.backlog.hasRows() {
		m.backlog.learn(r)
		return
	}
	m.shortcut.learn(rows, q, r)
	if needsBacklog(r) {
		var err error
		m.backlog, err = readBacklog(ctx, m.db, m.name, r)
		m.logLostHint(err)
		// The backlog finishes this search. Under load, more than a page of rows may arrive during each further one.
		r.More = false
		m.backlog.onEmptied = func() { m.shortcut.learn(rows, q, r) }
	}
}

// logLostHint logs an error that only costs time. A move reports what is wrong with the table, and weir doctor a
// missing grant.
func (m *mover) logLostHint(err error) {
	if err != nil {
		m.follower.log.Debug("moves go on searching the table", "error", pgerr.Text(err))
	}
}

// nextPageSize keeps a move from reading far more rows than it has time for.
func nextPageSize(size int, r reply) int {
	if r.More && r.reached > 0 {
		size = r.reached
	}
	return min(4*size, largestPage)
}

// noteEmptied records that a look has left no row. Without a search, it knows only what this relay's stream has read.
func (m *mover) noteEmptied(began time.Time, relay inserted.State, searched bool) {
	switch {
	case searched:
		m.follower.emptied.Store(&began)
	case relay.Streaming:
		m.follower.emptied.Store(new(began.Add(-relay.Lag)))
	}
}

// logUnsent logs the rows that have left without a new item.
func (m *mover) logUnsent(r reply) {
	if r.repeated > 0 {
		m.follower.log.Warn("pending rows had their items already, which aren't sent again", "items", r.repeated,
			"hint", "a row that is set back to pending keeps its identity; if these are new rows, the setting key or subject_ref repeats")
	}
	if r.Skipped > 0 && r.unmatched == "" && time.Since(m.skipsLogged) > time.Hour {
		m.skipsLogged = time.Now()
		m.follower.log.Warn("rows met no item's where, and have left the table unsent", "rows", r.Skipped,
			"hint", "set unmatched to hold or skip, and run weir migrate up", "problem", "subscription.skipped")
	}
}

// announce passes the new items on, lane by lane.
func (m *mover) announce(ids []int64, lanes []string) {
	if m.enqueued == nil {
		return
	}
	byLane := map[string][]int64{}
	for i, id := range ids {
		byLane[lanes[i]] = append(byLane[lanes[i]], id)
	}
	for lane, ids := range byLane {
		m.enqueued(lane, ids)
	}
}
