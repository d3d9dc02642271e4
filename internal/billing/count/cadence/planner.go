package cadence

import "time"

// Step is what the caller of a Planner does next.
type Step int

const (
	Wait          Step = iota // until NextTick or NextLook
	Glance                    // ask in one statement whether a pass would find anything, and call Glanced
	Probe                     // look for an old snapshot, and call Probed or ProbeFailed
	CountArrivals             // read what has come between the two latest probes, and call Arrived or ProbeFailed
	Pass                      // over all sources, and call Passed
)

const (
	// MaxPatience limits the time between glances at a WAL that stands still while transactions are running.
	MaxPatience = time.Minute
	// longestRest keeps one pass that was slow, as for a large transaction, from delaying the next one for as long again.
	longestRest = 5 * time.Second
)

// Planner decides when the passes of one relay run. It is for one goroutine. A position is how far the server has
// written its WAL, or 0 if that isn't known.
type Planner struct {
	// Interval is the time between ticks. It must be positive.
	Interval time.Duration
	// Sparing is for how long after a pass that found nothing a glance may stand in for the next ones. 0: never.
	Sparing time.Duration

	nextTick time.Time
	offBeat  bool      // a pass has set nextTick
	askedAt  time.Time // when the latest tick began that asked the database
	idle     bool      // the current tick has found nothing to do

	caughtUp   uint64        // the position before the latest pass or glance that left nothing to do
	quietSince time.Time     // when the latest pass began, if it found nothing
	dueAt      time.Time     // when a window is due; zero: none is
	againAt    time.Time     // when to ask again though the WAL stands still; zero: never
	patience   time.Duration // between such questions

	latest Result
	pacer  pacer
	waker  waker
}

// Sight is the result of a glance. After an error it is zero, so that a pass follows and reports the error.
type Sight struct {
	Quiet   bool          // a pass would surely find nothing
	DueIn   time.Duration // until the next window is due, and at most a day
	Running bool          // transactions were running, and the commit of one may be in the WAL already
	Commits int64         // changes whenever a transaction ends that has written
}

// Result is what a pass has done.
type Result struct {
	Position uint64 // before it
	Began    time.Time
	Ended    time.Time
	WroteAt  time.Time // a moment after it began the transaction that it has committed; zero: it has written nothing

	Preparing time.Duration // how long it took before Began to read who pays
	Wire      time.Duration // how much of the time since Began the network has taken
	RoundTrip time.Duration // how much of one round trip it takes

	Rows        int64
	Items       int
	DueAt       time.Time // when the next window is due; zero: none is
	Running     bool      // as in Sight
	EarlyMeters bool

	More       bool // there is more to do at once
	Unfinished bool // it has failed, or left out large transactions
	Busy       bool // it has failed because of a lock or another relay
	GaveWay    bool // and that hasn't lasted long enough to be an error
}

// work returns how long the pass would have taken beside the server. To read who pays is usually one round trip.
func (r Result) work() time.Duration {
	return max(r.Preparing-r.RoundTrip, 0) + r.Ended.Sub(r.Began) - r.Wire
}

// restEnds returns until when its own relay rests after the pass, or zero. The rest that a pass stores for all relays
// begins before its commit, so a slow commit would use that up.
func (r Result) restEnds() time.Time {
	if !r.EarlyMeters || r.WroteAt.IsZero() || r.More {
		return time.Time{}
	}
	return r.Ended.Add(Rest(r.work()))
}

// NextTick returns when Tick has to be called. That may be in the past.
func (p *Planner) NextTick() time.Time { return p.nextTick }

// Polled notes that a poll has found new WAL, and reports whether Tick has to be called now.
func (p *Planner) Polled(now time.Time) bool {
	if now.Sub(p.askedAt) < p.Interval {
		return false
	}
	p.nextTick = now.Add(p.Interval)
	return true
}

// Tick begins a tick. It may also be called before NextTick.
func (p *Planner) Tick(now time.Time, position uint64) Step {
	p.advance(now)
	p.waker.extra = false
	p.waker.leftToTick = false
	p.idle = p.standsStill(position) && !reached(p.dueAt, now) && !reached(p.againAt, now)
	if p.idle {
		return p.probeIfDue()
	}
	p.askedAt = now
	sparing := p.Sparing
	if p.OnlyTimePassed(position) { // the relay's clock may be ahead of the database's
		sparing = max(sparing, MaxPatience)
	}
	if now.Sub(p.quietSince) < sparing {
		return Glance
	}
	return p.probeIfDue()
}

// advance sets the tick after the one that begins now. Like a time.Ticker, it drops those that were missed.
func (p *Planner) advance(now time.Time) {
	switch {
	case p.offBeat || p.nextTick.IsZero():
		p.nextTick = now.Add(p.Interval)
	case reached(p.nextTick, now):
		p.nextTick = now.Add(p.Interval - now.Sub(p.nextTick)%p.Interval)
	}
	p.offBeat = false
}

func reached(moment, now time.Time) bool { return !moment.IsZero() && !now.Before(moment) }

func (p *Planner) standsStill(position uint64) bool { return position != 0 && position == p.caughtUp }

// OnlyTimePassed reports whether nothing can have committed since all usage was last known to be counted.
func (p *Planner) OnlyTimePassed(position uint64) bool {
	return p.standsStill(position) && p.againAt.IsZero()
}

// Idle reports whether the current tick has found all usage counted, without a pass.
func (p *Planner) Idle() bool { return p.idle }

// QuietSince returns when the latest pass began, or zero if that has found something to do.
func (p *Planner) QuietSince() time.Time { return p.quietSince }

// Glanced takes the result of a glance, when it began, and the position before it.
func (p *Planner) Glanced(began time.Time, position uint64, s Sight) Step {
	p.idle = s.Quiet
	p.waker.reusable = false
	if s.Quiet {
		p.catchUp(began, position, began.Add(s.DueIn), s.Running)
	}
	return p.probeIfDue()
}

// catchUp notes that nothing was left to do at a position, and when to ask again if the WAL stands still.
func (p *Planner) catchUp(began time.Time, position uint64, dueAt time.Time, running bool) {
	// A commit may wait for its standby for any time, and then becomes visible without new WAL.
	if position != p.caughtUp || p.waker.latest.Synchronous {
		p.patience = 0
	}
	p.caughtUp = position
	p.dueAt = dueAt
	p.againAt = time.Time{}
	if running {
		p.patience = min(max(2*p.patience, p.Interval), MaxPatience)
		p.againAt = began.Add(p.patience - min(p.Interval, p.patience)/2) // before a tick, not just after it
	}
}

// Passed takes the result of a pass.
func (p *Planner) Passed(r Result) Step {
	p.latest = r
	p.quietSince = time.Time{}
	p.planTick(r)
	p.waker.passed(r)
	switch {
	case r.GaveWay: // whoever is at it may die: the next tick tries again
	case r.More:
		return Pass
	case r.Unfinished || r.Rows > 0:
		// The stream's position stands still while the server decodes a large transaction, so it can't be trusted yet.
		p.caughtUp = 0
	case p.waker.extra: // only a tick that isn't idle looks for an old snapshot
		p.caughtUp = 0
	default:
		p.quietSince = r.Began
		p.catchUp(r.Began, r.Position, r.DueAt, r.Running)
	}
	return Wait
}

// planTick moves the next tick off the beat, if there are meters that make early items.
//
// After a pass, the tick comes a whole interval later. A steady beat would often come a moment before the windows' next
// turn, and they would wait for another interval. After another relay's pass was in the way, the tick comes soon. The two
// would otherwise meet at every tick.
func (p *Planner) planTick(r Result) {
	switch {
	case !r.EarlyMeters, p.waker.extra:
	case r.Busy:
		p.moveTick(r.Ended.Add(p.Interval / 4))
	case !r.WroteAt.IsZero():
		p.moveTick(r.WroteAt.Add(p.Interval))
	}
	if rested := r.restEnds(); rested.After(p.nextTick) {
		p.moveTick(rested)
	}
}

func (p *Planner) moveTick(to time.Time) {
	p.nextTick = to
	p.offBeat = true
	p.askedAt = to.Add(-p.Interval) // so that a poll doesn't bring it forward
}

// SharesRests reports whether a pass first has to wait for the end of the rest that any relay has stored.
func (p *Planner) SharesRests() bool { return p.latest.EarlyMeters }

// Rest returns for how long all relays rest after a pass with so much work. So passes take half a core at most.
func Rest(work time.Duration) time.Duration { return min(work, longestRest) }
