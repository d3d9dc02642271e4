package due

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/walend"
	"github.com/weir-relay/weir/internal/delivery/due/arrivals"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/replication"
)

// lookout finds the new items that the stream doesn't announce in time. A NEW ITEM'S WAIT DEPENDS NEITHER ON HOW FAR THE
// STREAM IS BEHIND, NOR ON HOW MANY OLDER ITEMS WAIT.
//
//	the stream   the lookout
//	is current   asks for the end of the WAL if the stream is silent: soon after an item, and then ever more rarely
//	is late      looks at the newest rows, often while it finds items
//	is missing   polls; during a long sweep it also looks at the newest rows
type lookout struct {
	lanes  *Lanes
	stream *replication.Stream // nil if the relay only polls
	news   *news

	// Only its job uses the following.
	finder  arrivals.Finder
	wal     walend.Reader
	history string    // in which finder has read its ids
	asked   time.Time // the latest answer about the WAL, or the latest failure to get one
	wasLate time.Time // when the stream was last found to be far behind
	polled  time.Time
	latest  arrivals.Polled
}

// These are the pauses of a lookout.
const (
	askRarest  = time.Second
	lateAfter  = 3 * time.Millisecond // a stream that is current has passed any position by then
	lookOften  = 2 * time.Millisecond
	lookRarely = 50 * time.Millisecond // for each database of the process
)

// staysLate is how long a stream that was far behind still counts as late. Beside a large transaction it catches up and falls
// behind again many times a second, and noticing that takes longer than a look.
const staysLate = 100 * time.Millisecond

// bulkPatience is how late the stream may be before a sweep finds the items of large transactions in its place.
const bulkPatience = 100 * time.Millisecond

// lookTimeout limits the statements of one step.
const lookTimeout = 5 * time.Second

func newLookout(lanes *Lanes, stream *replication.Stream) *lookout {
	c := &lanes.config
	o := &lookout{
		lanes:  lanes,
		stream: stream,
		news:   lanes.news,
		finder: arrivals.Finder{DB: c.DB, Slot: c.Slot},
		wal:    walend.Reader{DB: c.DB, Servers: cmp.Or(c.Servers, &walend.Servers{})},
		polled: time.Now(), // the lanes begin with a sweep
	}
	for _, l := range lanes.all {
		o.finder.Lanes = append(o.finder.Lanes, l.config.Name)
	}
	return o
}

func (o *lookout) job() job.Job {
	return job.Paced(job.Job{Wake: o.news.signal}, func(ctx context.Context) time.Duration {
		return time.Until(o.step(ctx))
	})
}

// step does what is due, and returns when the next step is.
func (o *lookout) step(ctx context.Context) time.Time {
	if o.news.restarted.Swap(false) {
		o.wal.Forget()
		o.finder.Reset()
	}
	if history := o.lanes.config.Home.Latest().History; history != o.history {
		if o.history != "" { // the next claim frees this relay's leases of the old history
			o.lanes.Sweep(Reopened)
		}
		o.history = history
		o.finder.Reset()
		o.lanes.resetStarts()
	}
	if o.lanes.Streaming() {
		return o.besideStream(ctx)
	}
	every := o.lanes.config.PollInterval
	if time.Since(o.polled) >= every {
		o.polled = time.Now()
		o.poll(ctx)
	}
	next := o.polled.Add(every)
	if slices.ContainsFunc(o.lanes.all, func(l *Lane) bool { return l.paging.Load() }) {
		return earliest(next, o.look(ctx))
	}
	return next
}

// besideStream finds out whether the stream is late, and looks if it is.
func (o *lookout) besideStream(ctx context.Context) time.Time {
	if known, pause := o.knownAt(); time.Since(known) >= pause {
		o.ask(ctx, pause)
	}
	known, pause := o.knownAt()
	next := known.Add(pause)
	lag, _ := o.stream.Lag()
	if lag >= askSoonest {
		o.wasLate = time.Now()
	}
	switch {
	case lag >= lateAfter || time.Since(o.wasLate) < staysLate:
		if id := o.news.highest.Load(); id != 0 {
			o.finder.Announced(id)
		}
		if o.lanes.config.OnLateStream != nil {
			o.lanes.config.OnLateStream()
		}
		next = earliest(next, o.look(ctx))
		if lag >= bulkPatience {
			o.lanes.sweepForBulks()
		}
	case lag > 0:
		return earliest(next, time.Now().Add(lateAfter-lag))
	}
	return next
}

// knownAt returns when the stream's lag was last known, and how long that knowledge lasts.
func (o *lookout) knownAt() (known time.Time, lasts time.Duration) {
	_, known = o.stream.Lag()
	if o.asked.After(known) {
		known = o.asked
	}
	return known, min(max(known.Sub(o.news.lastItem()), askSoonest), askRarest)
}

// ask tells the stream where the WAL ends. If the database doesn't respond, the relay's checks report that.
func (o *lookout) ask(ctx context.Context, maxAge time.Duration) {
	ctx, cancel := context.WithTimeout(connect.Patient(ctx, false), lookTimeout)
	defer cancel()
	answer, err := o.wal.Read(ctx, maxAge)
	if err != nil {
		o.lanes.config.Log.Debug("the stream's lag is unknown", "error", err)
		o.asked = time.Now().Add(askRarest)
		return
	}
	o.asked = answer.At
	o.stream.Compare(replication.LSN(answer.End), answer.At)
}

// look wakes the lanes for a page of new items, and returns when to look again. The database has at least half of the
// time for itself.
func (o *lookout) look(ctx context.Context) time.Time {
	began := time.Now()
	more, err := o.wake(connect.Patient(ctx, false))
	now := time.Now()
	rarely := min(lookRarely*time.Duration(max(1, o.lanes.config.Databases)), askRarest)
	pause := min(max(now.Sub(o.news.lastItem())/8, lookOften), rarely)
	switch {
	case err != nil:
		pause = askRarest
	case more:
		pause = 0
	}
	return now.Add(max(pause, now.Sub(began)))
}

// wake reads a page of new items, and tells their lanes. more reports that the page was full.
func (o *lookout) wake(ctx context.Context) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	found, more, err := o.finder.Look(ctx)
	if err != nil {
		o.lanes.config.Log.Debug("new items not looked for", "error", err)
		return false, err
	}
	for i, l := range o.lanes.all {
		l.found(found[i])
	}
	return more, nil
}

func earliest(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
