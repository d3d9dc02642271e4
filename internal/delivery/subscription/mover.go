package subscription

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/weir-relay/weir/internal/base/inserted"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
)

// NewMover returns a follower that empties the outbox table of the named subscription. After each move it calls
// enqueued, unless that is nil, with the ids of each lane's new items.
func NewMover(db DB, name string, config Config, log *slog.Logger, enqueued func(lane string, ids []int64)) *Follower {
	f := NewFollower(db, name, config, log)
	f.mover = &mover{follower: f, db: db, name: name, enqueued: enqueued, pageSize: largestPage}
	f.mover.fallbacks.log = f.log
	f.mover.fallbacks.byCause = map[decline]int{}
	f.cut = f.mover.move
	return f
}

// Table returns the OID of the outbox table that the follower empties. It is 0 before the first move, and for a
// subscription with a mark.
func (f *Follower) Table() uint32 { return f.table.Load() }

// Fallbacks returns how often a follower from NewMover has taken back the usual move, and moved the rows in a slower way.
// It is safe for concurrent use.
func (f *Follower) Fallbacks() int64 {
	if f.mover == nil {
		return 0
	}
	return f.mover.fallbacks.count.Load()
}

// Join connects a follower from NewMover to its relay. Call it before Run.
func (f *Follower) Join(relay inserted.Source) {
	f.mover.relay = &relay
	f.mover.announcements.list = relay.Feed.NewList(f.Wake)
	f.mover.announcements.inspection.log = f.log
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

	// These are as the latest move has left them.
	pageSize  int
	place     pgtype.TID
	uncounted counts
	timed     bool
	holding   atomic.Bool

	roundTrip time.Duration // the least that any move has taken outside of its statement; 0: none is known

	settings      ownSettings
	announcements announcements
	backlog       backlog
	fallbacks     fallbacks
	handovers     handovers
}

const (
	largestPage = 1000
	// longestRest limits the pause in which rows gather for the next move.
	longestRest = 5 * time.Millisecond
)

// attempt is what a mover has read before it chooses a way.
type attempt struct {
	began time.Time
	relay inserted.State
	news  news
}

// move moves the next page of pending rows.
func (m *mover) move(ctx context.Context) (Result, error) {
	done, err := m.moveOneWay(ctx)
	for errors.Is(err, errDeclined) { // a way that declines has ruled itself out
		done, err = m.moveOneWay(ctx)
	}
	switch {
	case errors.Is(err, errCopy):
		return Result{timed: true}, nil
	case errors.Is(err, ErrBusy):
		return Result{timed: m.timed || m.follower.latest.timed}, err
	case err != nil:
		m.pageSize = 1 // the page may have needed too much time or memory
		m.announcements.distrust()
		m.backlog = backlog{}
	}
	return done, err
}

func (m *mover) moveOneWay(ctx context.Context) (Result, error) {
	a := attempt{began: time.Now()}
	if m.relay != nil {
		a.relay = m.relay.State()
		if a.relay.History == "" {
			return Result{}, errCopy // the relay says why, and a person may adopt the database at any time
		}
		a.news = m.announcements.read(a.relay)
	}
	if err := m.settings.check(ctx, m.db, m.name, a.relay.History); err != nil {
		return Result{}, err
	}
	switch m.situation(a).way() {
	case usual:
		return m.moveUsual(ctx, a)
	case search:
		return m.moveSearched(ctx, a)
	case announced:
		return m.moveAnnounced(ctx, a)
	case listed:
		return m.moveListed(ctx, a)
	case nothingNew:
		m.noteEmptiedByStream(a)
	case leftToStreamer:
		m.backlog = backlog{}
	}
	return Result{timed: true}, nil // a search is still to come
}

func (m *mover) situation(a attempt) situation {
	searchUnfinished := m.follower.latest.More && m.announcements.fingerprint == ""
	return situation{
		streamerSuffices:     a.relay.Standby && !searchUnfinished && m.announcements.searchCanWait(a.relay),
		hasBacklog:           m.backlog.hasRows(),
		announcementsSuffice: m.announcements.suffice(a.news, a.relay),
		expectsRows:          len(a.news.Keys) > 0 || len(m.announcements.unannounced) > 0,
		holding:              m.holding.Load(),
		bloated:              m.announcements.bloated(),
		countsWait:           m.uncounted != counts{},
		usualDeclined:        m.fallbacks.paused(),
	}
}

func (m *mover) request(a attempt) request {
	q := request{subscription: m.name, pageSize: m.pageSize, place: m.place, uncounted: m.uncounted}
	if emptied := m.follower.emptied.Load(); emptied != nil {
		q.emptiedAgo = new(a.began.Sub(*emptied))
	}
	if m.relay != nil {
		q.history = &a.relay.History
	}
	m.handovers.prepare(&q, m.follower.expectsRows)
	return q
}

func (m *mover) moveUsual(ctx context.Context, a attempt) (Result, error) {
	r, f, why, err := m.request(a).usual(ctx, m.db)
	m.noteTable(f)
	if errors.Is(err, errDeclined) {
		m.fallbacks.usualDeclined(why)
	}
	if err != nil {
		return Result{}, err
	}
	m.noteMoved(r)
	m.fallbacks.usualMoved()
	if m.relay != nil {
		m.announcements.searched(a.news, f, !r.more())
	}
	return m.endSearch(ctx, a, r, f), nil
}

func (m *mover) moveSearched(ctx context.Context, a attempt) (Result, error) {
	if a.news.gapless && !m.announcements.inspection.passed {
		m.announcements.distrust() // until a search has followed this step
		m.logLostHint(m.announcements.inspection.step(ctx, m.db, m.name, m.announcements.wastedPages))
	}
	r, f, err := m.request(a).search(ctx, m.db, m.announcements.bloated(), a.news.keysToCheck())
	m.noteTable(f)
	if err != nil {
		return Result{}, err
	}
	m.noteMoved(r)
	m.fallbacks.searched(r)
	if m.relay != nil {
		m.announcements.searched(a.news, f, !r.more())
	}
	if needsBacklog(r, f) {
		m.backlog, err = readBacklog(ctx, m.db, m.name, f)
		m.logLostHint(err)
		// The backlog finishes this search. Under load, more than a page of rows may arrive during each further one.
		m.backlog.onEmptied = func() { m.announcements.searched(a.news, f, true) }
	}
	return m.endSearch(ctx, a, r, f), nil
}

// endSearch returns the result of a move that has read the table.
func (m *mover) endSearch(ctx context.Context, a attempt, r moved, f findings) Result {
	if !r.more() {
		m.follower.emptied.Store(&a.began)
		m.rest(ctx, a, r)
	}
	done := r.result()
	done.timed = f.timed
	done.quiet = f.quiet
	return done
}

func (m *mover) moveAnnounced(ctx context.Context, a attempt) (Result, error) {
	r, err := m.request(a).announced(ctx, m.db, a.news.Keys, m.announcements.unannounced, m.announcements.fingerprint)
	if errors.Is(err, errDeclined) {
		m.announcements.makeSearchDue()
	}
	if err != nil {
		return Result{}, err
	}
	m.noteMoved(r.moved)
	m.announcements.lookedUp(a.news, r)
	if !r.more() {
		m.noteEmptiedByStream(a)
		m.rest(ctx, a, r.moved)
	}
	done := r.result()
	done.timed = true // a search is still to come
	return done, nil
}

func (m *mover) moveListed(ctx context.Context, a attempt) (Result, error) {
	r, err := m.request(a).listed(ctx, m.db, m.backlog.nextKeys(m.pageSize), m.backlog.fingerprint)
	if errors.Is(err, errDeclined) {
		m.backlog = backlog{}
	}
	if err != nil {
		return Result{}, err
	}
	m.noteMoved(r.moved)
	m.backlog.lookedUp(r)
	return r.result(), nil
}

// rest lets rows gather after a move that has emptied the table. Most of a small move's cost is the same for any number of
// rows. So once rows arrive faster than one for each move, the database gets half as much time for itself, and the moves grow.
func (m *mover) rest(ctx context.Context, a attempt, r moved) {
	if r.reached > 1 {
		_ = wait.For(ctx, m.restAfter(time.Since(a.began))) // the caller notices the end of ctx
	}
}

// restAfter returns the rest after a move that took so long. On the wire, the database has had that time for itself already.
func (m *mover) restAfter(took time.Duration) time.Duration {
	return min((took-m.roundTrip)/2, longestRest)
}

// noteTable records which table the entry names. A move that is refused knows that too.
func (m *mover) noteTable(f findings) {
	if f.table != 0 {
		m.follower.table.Store(f.table)
		m.timed = f.timed
	}
}

// noteMoved takes in what every way reports.
func (m *mover) noteMoved(r moved) {
	m.wakeLanes(r)
	m.handovers.noteMoved(r)
	m.logUnsent(r.unsent)
	m.place = r.place
	m.uncounted = r.uncounted
	m.holding.Store(r.holding)
	m.pageSize = nextPageSize(m.pageSize, r)
	if r.outside > 0 && (m.roundTrip == 0 || r.outside < m.roundTrip) {
		m.roundTrip = r.outside
	}
}

// noteEmptiedByStream records that no row is left of those that this relay's stream has read.
func (m *mover) noteEmptiedByStream(a attempt) {
	m.follower.emptied.Store(new(a.began.Add(-a.relay.Lag)))
}

// logLostHint logs an error that only costs time. A move reports what is wrong with the table, and weir doctor a
// missing grant.
func (m *mover) logLostHint(err error) {
	if err != nil {
		m.follower.log.Debug("weir keeps using the slower search for pending rows", "error", pgerr.Text(err))
	}
}

// nextPageSize keeps a move from reading far more rows than it has time for.
func nextPageSize(size int, r moved) int {
	if r.more() && r.reached > 0 {
		size = r.reached
	}
	return min(4*size, largestPage)
}

// logUnsent logs the rows that have left without a new item.
func (m *mover) logUnsent(r unsent) {
	if r.Repeated > 0 {
		m.follower.log.Warn("pending rows had their items already, so weir treats them as repeats, and doesn't send them again",
			"items", r.Repeated,
			"hint", "to send an event again, insert a new row instead of setting the old one back to pending; if these are "+
				"new rows, check that the setting key or subject_ref gives each row a different value")
	}
}

// smallTransaction is the most items that a lane wakes at once. It leaves more to the stream, as a backlog.
const smallTransaction = 100

// wakeLanes passes the new items on, lane by lane. A move that has emptied the table has no backlog, but what has gathered
// during the move before. The stream would need longest for those items just when the load is highest.
func (m *mover) wakeLanes(r moved) {
	if m.enqueued == nil {
		return
	}
	for lane, ids := range r.byLane() {
		switch {
		case lane == r.toldLane:
		case r.more():
			m.enqueued(lane, ids)
		default:
			for some := range slices.Chunk(ids, smallTransaction) {
				m.enqueued(lane, some)
			}
		}
	}
}
