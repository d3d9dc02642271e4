package due

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// A lane moves its bookmark as items pass, so that no search for open items reads what an old snapshot keeps of the
// settled ones. machine/bookmark.go says why that is safe.

// These are the numbers of new and of claimed items, together, after which the bookmark moves. In an ordered lane each
// claim begins at the bookmark; in others, only sweeps and checks do.
const (
	orderedStride   = 100
	unorderedStride = 2000
)

// These limit the work for a bookmark.
const (
	bookmarkShare     = 30  // a move is followed by a rest so many times as long
	checkShare        = 300 // the same for a check
	bookmarkRestLeast = 100 * time.Millisecond
	bookmarkRestMost  = time.Second
	bookmarkTimeout   = 5 * time.Minute // the first move and the check read all that a snapshot keeps
)

// bookmarkTrigger says when a lane's bookmark has to move. It is safe for concurrent use.
type bookmarkTrigger struct {
	stride int64
	items  atomic.Int64 // since the last move
	hasNew atomic.Bool  // an item was enqueued since the last move
	due    chan struct{}
}

// countPassed records items that have passed. A stalled lane settles none, so its bookmark has nowhere to go.
func (l *Lane) countPassed(items int64) {
	if l.bookmark.items.Add(items) >= l.bookmark.stride && !l.stalled() {
		l.bookmark.request()
	}
}

func (t *bookmarkTrigger) request() {
	t.items.Store(0)
	t.hasNew.Store(false)
	select {
	case t.due <- struct{}{}:
	default:
	}
}

// movingBookmark returns the job that moves the lane's bookmark.
func (l *Lane) movingBookmark() job.Job {
	return job.Paced(job.Job{Wake: l.bookmark.due, Within: bookmarkTimeout}, func(ctx context.Context) time.Duration {
		patient := !l.ordered() || l.lanes.config.Databases > 1
		began := time.Now()
		again, err := l.config.Store.MoveBookmark(connect.Patient(ctx, patient), l.config.Claimant())
		rest := min(max(bookmarkShare*time.Since(began), bookmarkRestLeast), bookmarkRestMost)
		_ = wait.For(ctx, rest) // the job notices the end of ctx
		switch {
		case err != nil: // the relay's checks report what is wrong with the database
			l.config.Log.Debug("the bookmark was not moved", "error", err)
			return time.Minute
		case again:
			return time.Second
		}
		return job.Never
	})
}

// checkingBookmarks returns the job that keeps bookmarks from hiding an item from the lag and from sweeps. That takes an
// id from below a bookmark, as after weir's sequence was set back.
//
// The job checks as often as the lag is read. Beside an old snapshot a check is expensive, so there they become rarer.
func (ls *Lanes) checkingBookmarks() job.Job {
	var rested time.Time
	var tookBefore time.Duration
	every := ls.config.CheckInterval
	return job.Job{First: every, Every: every, Run: job.Infallible(func(ctx context.Context) {
		ls.moveUsedBookmarks()
		began := time.Now()
		if began.Before(rested) {
			return
		}
		if err := ls.checkBookmarks(connect.Patient(ctx, true)); err != nil {
			ls.config.Log.Debug("bookmarks not checked", "error", err) // the relay's checks report the cause
		}
		took := time.Since(began)
		rested = began.Add(checkShare * min(took, tookBefore)) // a single check may only have waited for its connection
		tookBefore = took
	})}
}

// moveUsedBookmarks has the bookmarks of lanes with new items move. A move is cheap even beside an old snapshot,
// and starts over if the sequence stands behind the bookmark.
func (ls *Lanes) moveUsedBookmarks() {
	for _, l := range ls.all {
		if l.bookmark.hasNew.Load() {
			l.bookmark.request()
		}
	}
}

func (ls *Lanes) checkBookmarks(ctx context.Context) error {
	var failures []error
	for _, l := range ls.all {
		failures = append(failures, l.checkBookmark(ctx))
	}
	return errors.Join(failures...)
}

// checkBookmark drops the lane's bookmark if that hides an item.
func (l *Lane) checkBookmark(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, bookmarkTimeout)
	defer cancel()
	dropped, err := l.config.Store.CheckBookmark(ctx, l.config.Claimant())
	if dropped {
		l.bookmark.request()
		l.Sweep(Hidden)
	}
	return err
}

// heads returns machine.Claimer.Heads and HeadsEnd for a sweep that begins now.
func (l *Lane) heads(ctx context.Context) (ids []int64, end int64, err error) {
	ids, end, outdated, err := l.config.Store.Heads(ctx, l.config.Claimant())
	if outdated {
		l.bookmark.request()
	}
	return ids, end, err
}
