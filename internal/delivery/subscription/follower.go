package subscription

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// Follower cuts a subscription whenever it may have new rows. Several relays may follow the same one.
type Follower struct {
	// Items and Skipped are the sums of its cuts.
	Items, Skipped atomic.Int64
	// Failing is whether its latest cut has failed.
	Failing atomic.Bool

	cut      func(context.Context) (Result, error)
	interval time.Duration
	log      *slog.Logger
	wakes    chan struct{}
	woken    atomic.Bool
	table    atomic.Uint32 // the OID of the outbox table, once a move has found it
	latest   Result        // of the latest cut
	failure  string        // that was logged last
	busy     time.Time     // since when each cut has found the cursor locked

	expectsRows bool // since a recent wake, no cut has found any

	mover   *mover                    // nil for a subscription with a mark
	emptied atomic.Pointer[time.Time] // when the outbox table last had no pending row outside of held lines
}

// NewFollower returns a follower of the named subscription.
func NewFollower(db DB, name string, config Config, log *slog.Logger) *Follower {
	return &Follower{
		cut:      func(ctx context.Context) (Result, error) { return Cut(ctx, db, name) },
		interval: config.Interval, log: log.With("subscription", name), wakes: make(chan struct{}, 1),
	}
}

// Wake makes the follower look now. It returns at once.
func (f *Follower) Wake() {
	f.woken.Store(true)
	f.Recheck()
}

// Recheck makes the follower ask for the log's position now, and look if that has moved. It returns at once.
func (f *Follower) Recheck() {
	if f.Failing.Load() {
		return // an error for each row would fill the server's log
	}
	wait.Wake(f.wakes)
}

// Run follows until ctx ends. position returns how far the server has written its log, or 0 if that isn't known.
//
// A commit is in the log before its rows are visible, with a synchronous standby long before. So while the log stands
// still the follower goes on looking, each time after twice as long.
func (f *Follower) Run(ctx context.Context, position func() uint64) {
	var seen uint64
	var pause time.Duration
	var next time.Time
	step := func(ctx context.Context) time.Duration {
		if !f.Failing.Load() && f.woken.Swap(false) {
			pause = 0
			next = time.Time{}
			f.expectsRows = true
		}
		if at := position(); at == 0 || at != seen || f.Failing.Load() {
			seen, pause, next = at, min(pause, f.interval), time.Time{}
		}
		if !time.Now().Before(next) {
			_ = f.Drain(ctx) // it has logged the error
			pause = f.nextPause(pause)
			f.expectsRows = f.expectsRows && f.latest.Items == 0 && pause < visibleWithin
			next = time.Now().Add(pause)
		} else if f.latest.quiet {
			f.emptied.Store(new(time.Now())) // the log hasn't moved since the last look
		}
		return min(time.Until(next), f.interval)
	}
	job.Run(ctx, f.log, job.Paced(job.Job{Wake: f.wakes}, step))
}

// visibleWithin is how long after a wake its rows are visible, unless something is unusual.
const visibleWithin = 16 * time.Millisecond

// nextPause returns the time until the next look, if no wake comes and the log stands still.
func (f *Follower) nextPause(previous time.Duration) time.Duration {
	doubled := max(2*previous, 2*time.Millisecond)
	if f.latest.Items > 0 && f.table.Load() != 0 { // the wake was most likely for the rows that were found
		doubled = max(doubled, visibleWithin)
	}
	switch {
	case f.latest.quiet:
		return heartbeat
	case f.latest.timed:
		return min(doubled, f.interval)
	}
	return min(doubled, heartbeat)
}

// Drain cuts until nothing is left, or until another relay is at it. It must not be called while Run runs.
func (f *Follower) Drain(ctx context.Context) error {
	for {
		done, err := f.cut(ctx)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		f.latest = done
		if !errors.Is(err, ErrBusy) {
			f.busy = time.Time{}
		} else if f.busy.IsZero() {
			f.busy = time.Now()
		}
		if errors.Is(err, ErrBusy) && time.Since(f.busy) < 5*heartbeat {
			return nil
		}
		f.note(done, err)
		if !done.More {
			return err
		}
	}
}

// note records what a cut has done, and logs what is new.
func (f *Follower) note(done Result, err error) {
	f.Items.Add(done.Items)
	f.Skipped.Add(done.Skipped)
	switch failed := f.Failing.Swap(err != nil); {
	case err != nil && (!failed || err.Error() != f.failure):
		f.failure = err.Error()
		f.log.Error("the table subscription's rows can't become items, so they aren't sent",
			"error", pgerr.Text(err), "hint", "run weir doctor",
			"problem", Failing.Code)
	case err == nil && failed:
		f.log.Info("the table subscription's rows become items again", "problem", Failing.Code)
	}
	if len(done.Held) > 0 {
		f.log.Warn("some rows can't become items, so they aren't sent; weir goes on with the other rows",
			"rows", len(done.Held), "row", done.Held[0].Key,
			"error", done.Held[0].Error, "hint", "correct the rows, or the subscription's settings or view; weir "+
				"subscriptions lists the rows",
			"problem", RowsHeld.Code)
	}
}
