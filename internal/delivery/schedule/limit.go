package schedule

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/weir-relay/weir/exporter"
)

const (
	// These are what is left of the limit after a slow call, and after a large provider has refused one.
	afterDelay   = 0.5
	afterRefusal = 0.7
	// These divide the time from the quickest response to the timeout into quick, moderate and slow.
	quickUntil = 0.25
	slowFrom   = 0.4
	// recent is how many responses make the usual duration.
	recent = 16
	// The nth timely response after an overload adds n/regrowth of a call. So one more call takes 23, and 32 more take 128.
	regrowth = 256
	// fewCalls is the lowest limit of a large provider. So few calls overload nobody unless the limit allows no more.
	fewCalls = 4
	// A stretched limit is stretchSpare times what the rate needs, so that the rate limits the calls.
	stretchSpare = 1.25
	stretchMost  = 1024
)

// limit finds out how many calls at once the destination can take. It follows TCP's congestion control, with a call in
// place of a segment: https://www.rfc-editor.org/rfc/rfc5681, sections 3.1 and 4.1.
//
//	slow start                each quick response adds a call
//	multiplicative decrease   an overload shrinks the limit, once in a round trip
//	additive increase         then it grows slowly, and faster while no overload comes, as in H-TCP
//	restart                   a limit that isn't used begins anew
//
// A slow response counts as an overload, since a destination usually goes on working for a call that has timed out.
//
// Invariant: least() <= calls, and calls <= Limits.Concurrency unless it stretches.
type limit struct {
	exporter.Limits
	stretchTo *rate.Limiter // the rate for which it may exceed Concurrency; may be nil

	calls       float64
	batch       int // the most items of a call
	slowStart   bool
	seemedFull  bool // a 503 was the last to lower it
	streak      int  // timely responses since the last overload
	decreasedAt time.Time
	usedAt      time.Time     // when half of the limit was last in flight
	timelyFrom  time.Time     // when the newest call began whose response wasn't slow
	deadline    time.Duration // the timeout, or that of a proxy
	quickest    time.Duration // how long a call takes without a queue; 0 if that isn't known
	slowest     time.Duration // how long a call may take without one: later calls have passed such a call
	usual       time.Duration // the moving average of responses; 0 before the first
}

// small reports whether the destination may have only a few workers, as a webhook may.
func (l *limit) small() bool { return l.Initial > 0 }

func (l *limit) least() float64 {
	if l.small() {
		return 1
	}
	return float64(min(fewCalls, max(1, l.Concurrency/fewCalls)))
}

func (l *limit) most() float64 {
	if l.stretchTo == nil {
		return float64(l.Concurrency)
	}
	needed := stretchSpare * float64(l.stretchTo.Limit()) * l.usual.Seconds()
	return max(float64(l.Concurrency), min(needed, stretchMost))
}

// restart forgets what earlier calls have shown about the destination's size.
func (l *limit) restart(inFlight int) {
	initial := min(float64(l.Initial+inFlight), l.most())
	switch {
	case !l.small():
		l.calls = max(l.calls, float64(l.Concurrency))
	case l.usual < lately:
		l.calls = initial
	default: // a slow destination may have shown that even so few are too many
		l.calls = min(l.calls, initial)
	}
	l.slowStart = true
	l.quickest = 0
	l.slowest = 0
	l.deadline = l.Timeout
}

// delay places a duration between the quickest response, which is 0, and the deadline, which is 1.
func (l *limit) delay(took time.Duration) float64 {
	return float64(took-l.quickest) / float64(max(l.deadline-l.quickest, 1))
}

// used reports whether so many calls in flight say anything about the limit.
func (l *limit) used(inFlight int) bool { return 2*inFlight >= int(l.calls) }

// loaded reports whether so many calls in flight may be the cause of a delay.
func (l *limit) loaded(inFlight int) bool {
	return inFlight >= int(l.calls) || inFlight > fewCalls || inFlight > 1 && l.usual >= lately
}

// passed reports whether a call that began clearly after a time has had a timely response. Then no queue explains the
// delay of a call from that time.
func (l *limit) passed(began time.Time) bool {
	return l.timelyFrom.After(began.Add(min(l.usual, ProbeEvery)))
}

// responded learns from a call that the destination has dealt with.
func (l *limit) responded(e *ended) {
	if l.usual == 0 {
		l.usual = e.Took
	}
	l.usual += (e.Took - l.usual) / recent
	if e.Took > l.deadline {
		l.deadline = l.Timeout
	}
	slowByItself := l.calls == l.least() && l.delay(e.Took) > slowFrom
	if l.quickest == 0 || e.Took < l.quickest || slowByItself {
		l.quickest = e.Took
	}
	switch {
	case l.delay(e.Took) <= slowFrom:
		l.timelyFrom = latest(l.timelyFrom, e.began)
		l.increase(e)
	case l.passed(e.began):
		l.slowest = max(l.slowest, e.Took)
		l.increase(e)
	case e.Took > l.slowest:
		l.decrease(afterDelay, e)
	}
}

func (l *limit) increase(e *ended) {
	l.streak++
	step := 1.0
	if !l.slowStart || l.delay(e.Took) > quickUntil {
		step = min(1, float64(l.streak)/regrowth)
	}
	if e.Took.Seconds() > quickUntil*l.deadline.Seconds() { // twice the load might not be done in time
		step /= 2
	} else {
		l.batch = max(l.batch, min(2*len(e.outcomes), l.Batch))
	}
	if l.used(e.inFlight) {
		l.calls = min(l.calls+step, l.most())
	}
}

// decrease shrinks a loaded limit, unless the call began before it last shrank.
func (l *limit) decrease(to float64, e *ended) {
	if l.loaded(e.inFlight) && !e.began.Before(l.decreasedAt) {
		l.lower(to*min(l.calls, float64(e.inFlight)), e.now)
	}
}

// refused lowers the limit after a call for which the destination had no room. A small one has shown how many it takes.
func (l *limit) refused(e *ended) {
	if l.small() {
		l.lower(min(l.calls, float64(e.inFlight-1)), e.now)
	} else {
		l.decrease(afterRefusal, e)
	}
	if e.inFlight <= 1 { // it is down, or others have filled it
		l.slowStart = true
	}
}

func (l *limit) lower(to float64, now time.Time) {
	l.calls = max(l.least(), to)
	l.slowStart = false
	l.seemedFull = false
	l.streak = 0
	l.decreasedAt = now
}
