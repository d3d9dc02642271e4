package schedule

import (
	"cmp"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/weir-relay/weir/exporter"
)

// The limiter finds out how many calls at once the provider can take.

// The limiter's constants.
const (
	limiterRestart = 16  // calls that may begin at once after an outage
	limiterLeast   = 4   // the lowest limit: a provider that wants even less says so each time
	limitedFactor  = 0.7 // by which the limit shrinks if the provider asks for fewer calls
	slowFactor     = 0.9 // by which the limit shrinks if responses have become slow
	slowRatio      = 2.0 // responses are slow if they take this many times the baseline, plus slowAllowance
	slowAllowance  = 20 * time.Millisecond
	baselineMemory = 10 * time.Minute // in which the baseline is forgotten
	noFaster       = 0.7              // of the slowest responses; half as many calls in a queue take 0.5 of their time, and a little more while it empties
	meanOf         = 16               // responses
	stretchSpare   = 1.25             // times rate × latency, so that the rate limits the calls and not the slots
	stretchMost    = 1024
)

// limiter limits the calls in flight to what the provider can take (additive increase, multiplicative decrease). It
// begins with Limits.Concurrency, since a burst is over before anything could be learnt from it. The limit shrinks by a
// factor, at most once in a round trip, if the provider asks for fewer calls, or becomes slow while the limit is used.
// While it is used and all goes well, it grows by one for each round trip. Single failures say nothing about the
// provider's capacity; the breaker handles them.
//
// With a goal, it may exceed Limits.Concurrency up to rate × latency, and grows faster in proportion.
//
// Invariant: min(most, limiterLeast) <= current <= max(most, stretchMost), and current <= most without a goal.
type limiter struct {
	most float64       // Limits.Concurrency
	goal *rate.Limiter // the rate to reach; may be nil

	mu         sync.Mutex
	current    float64
	slowStart  bool // nothing has gone wrong since restart
	retreat    retreat
	cutAt      time.Time     // when it last shrank
	mean       time.Duration // of about the last 16 responses
	responses  int           // in the first baseline: one isn't enough, since the first response of a burst is its fastest
	firstLoad  int           // calls in flight at the first response; a much higher load says nothing about that baseline
	baseline   time.Duration // the lowest mean, slowly forgotten: the duration of a response without a queue
	baselineAt time.Time     // when the last response came
}

func newLimiter(most int) *limiter {
	return &limiter{most: float64(most), current: float64(most)}
}

// restart lowers the limit after an outage, which too many calls may have caused: then all of them time out, and no
// response shows it. Until the next cut the limit doubles in each round trip. inFlight calls may still hang.
func (l *limiter) restart(inFlight int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.current, l.slowStart = min(l.current, float64(inFlight+limiterRestart)), true
}

// Usual returns how long a response usually takes, or 0 before the first.
func (l *limiter) Usual() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mean
}

// Limit returns how many calls may be in flight.
func (l *limiter) Limit() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return int(l.current)
}

// record adjusts the limit after a call: health is what it tells about the provider, took its duration, and inFlight
// the number of calls in flight with it.
func (l *limiter) record(health exporter.Health, took time.Duration, inFlight int, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch health {
	case exporter.RateLimited:
		l.shrink(limitedFactor, now)
		l.retreat = retreat{}
	case exporter.Healthy:
		l.time(took, inFlight, now)
		if 2*inFlight < int(l.current) {
			return // the limit isn't used, so the response says nothing about it
		}
		if l.queues() {
			l.shrink(slowFactor, now)
			return
		}
		ceiling := l.ceiling()
		step := ceiling / l.most / l.current
		if l.slowStart {
			step = 1
		}
		l.current = min(ceiling, l.current+step)
	}
}

// queues reports whether responses are slow because of the calls in flight. If half as many are no faster, the provider
// has become slower by itself: that is the new baseline, and the limit is as it was. mu must be held.
func (l *limiter) queues() bool {
	slow := l.mean > time.Duration(slowRatio*float64(l.baseline))+slowAllowance
	if slow && l.retreat.from == 0 {
		l.retreat.from = l.current
	}
	l.retreat.slowest = max(l.retreat.slowest, l.mean)
	switch {
	case l.retreat.from == 0, !slow && l.current >= l.retreat.from:
		l.retreat = retreat{}
	case l.current > max(l.retreat.from/2, limiterLeast):
	case float64(l.mean) > noFaster*float64(l.retreat.slowest):
		l.baseline = l.mean
		l.current = l.retreat.from
		l.slowStart = true
		l.retreat = retreat{}
		return false
	default:
		l.retreat = retreat{}
	}
	return slow
}

// retreat is how a limiter has shrunk for slow responses.
type retreat struct {
	from    float64       // the limit when they became slow; 0 if they aren't
	slowest time.Duration // the highest mean since
}

// ceiling returns how far the limit may grow. mu must be held.
func (l *limiter) ceiling() float64 {
	if l.goal == nil {
		return l.most
	}
	return max(l.most, min(stretchSpare*float64(l.goal.Limit())*l.mean.Seconds(), stretchMost))
}

// time updates mean and baseline with a response's duration. mu must be held.
func (l *limiter) time(took time.Duration, inFlight int, now time.Time) {
	since := now.Sub(l.baselineAt)
	l.baselineAt = now
	l.firstLoad = cmp.Or(l.firstLoad, inFlight)
	if l.responses > 0 && inFlight > 2*l.firstLoad {
		l.responses = meanOf
	}
	if l.responses < meanOf {
		l.responses++
		l.mean += (took - l.mean) / time.Duration(l.responses)
		l.baseline = l.mean
		return
	}
	l.mean += (took - l.mean) / meanOf
	if l.mean < l.baseline {
		l.baseline = l.mean
	} else {
		part := min(1, float64(since)/float64(baselineMemory))
		l.baseline += time.Duration(part * float64(l.mean-l.baseline))
	}
}

// shrink reduces the limit to a part, unless it has shrunk within the last round trip: calls that were in flight then
// tell nothing new. mu must be held.
func (l *limiter) shrink(part float64, now time.Time) {
	if now.Sub(l.cutAt) < max(l.mean, time.Millisecond) {
		return
	}
	l.slowStart, l.cutAt = false, now
	l.current = max(min(l.most, limiterLeast), l.current*part)
}
