package schedule

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

const (
	// A call should take one in aimPart of its deadline at most. The rest is for other relays, and for bad luck.
	aimPart = 5
	// If a provider needs longer than that even without a queue, its calls grow by slowGrowth in each round trip, until
	// they take about a fifth longer than at best.
	slowGrowth = 1.5
	// recentResponses is about how many responses tell how long a call takes now.
	recentResponses = 4
	// If responses vary by themselves, it takes at least variedResponses to tell whether even the quickest is delayed.
	variedResponses = 32
	// After n responses since the last overload, each raises the ceiling by n/regrowth. So the first further call takes
	// about 45 responses, and 30 further calls take about 250.
	regrowth = 1024
	// Calls that have timed out keep the provider busy, so later ones time out too. That doesn't lower the ceiling below
	// provenPart of the calls that the provider has managed at once within provenFor timeouts.
	provenPart = 0.6
	provenFor  = 4
	// A receiver that may be small gets at most boldest times as many calls as it has just managed at once: a quick response
	// to a single call says little about a burst. Calls that are still in flight come on top, since they may hang.
	boldest = 6
	// After an idle moment it gets at most afterIdle calls, since it may have become slow meanwhile.
	afterIdle = 4
	// A receiver is quick if its responses take at most one in quickPart of the deadline.
	quickPart = 15
	// shortestDeadline is the least time after which a failure looks like the timeout of a proxy.
	shortestDeadline = time.Second
	// codeUnavailable is how an HTTP server refuses a call for which it has no room.
	codeUnavailable = "http_503"

	unlimited = math.MaxInt32
)

// capacity keeps a lane from sending more than its provider can finish in time. A provider usually goes on working for a
// call that has timed out, so such calls would take all its time, and each of their items would come again.
//
// The window follows the responses. If 10 calls were answered during one that took 2 s, the provider manages at least 15
// in 3 s, a fifth of a timeout of 15 s. For a fast provider the window is far above the limiter's limit.
//
// The ceiling follows the failures that responses don't announce: each call that times out, or is refused for lack of
// room, lowers it by one. It rises slowly at first, since each try costs a failed call.
//
// Invariant: window >= 1, ceiling >= 1, and 1 <= batch <= Limits.Batch.
type capacity struct {
	limits exporter.Limits

	mu      sync.Mutex
	window  int
	ceiling float64
	streak  int // responses since the ceiling was last lowered
	batch   int // the most items of a call

	refusals      int       // since the last response
	refusingSince time.Time // the first of them

	responses []response    // the latest ones, oldest first
	mean      time.Duration // of the recent ones
	quick     bool          // they and the latest one were quick
	fastest   time.Duration // how long a call takes without a queue
	proven    int           // the most calls that were answered during one, lately
	provenAt  time.Time
	newest    time.Time // when the latest call began that got a response
	reordered time.Time // when a call last got its response after it was overtaken
}

// response is the end of a call that the provider has dealt with.
type response struct {
	at   time.Time
	took time.Duration
}

func newCapacity(limits exporter.Limits) *capacity {
	return &capacity{
		limits:  limits,
		window:  cmp.Or(limits.Initial, unlimited),
		ceiling: unlimited,
		batch:   limits.Batch,
	}
}

// calls returns how many calls may be in flight.
func (c *capacity) calls() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return min(c.window, int(c.ceiling))
}

// batchSize returns how many items a call may have.
func (c *capacity) batchSize() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.batch
}

// latency returns how long the recent calls took.
func (c *capacity) latency() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mean
}

// isRefusing reports whether the provider has had no room for a call, and has taken none since.
func (c *capacity) isRefusing() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refusals > 0
}

// isQuick reports whether the latest responses were quick. Before the first one, they weren't.
func (c *capacity) isQuick() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.quick
}

// expire shrinks the window of an idle lane, and forgets it if no response has come for a timeout: the provider may have
// changed since.
func (c *capacity) expire(inFlight int, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.responses) == 0 {
		return
	}
	age := now.Sub(c.responses[len(c.responses)-1].at)
	forgotten := age > c.limits.Timeout
	if forgotten {
		c.responses = nil
		c.growQuickly()
	}
	switch {
	case c.limits.Initial == 0 && forgotten:
		c.window = unlimited
	case c.limits.Initial > 0 && (forgotten || inFlight == 0 && age > max(silent, c.mean)):
		c.window = max(c.limits.Initial, min(c.window, afterIdle))
	}
}

// restart lets the ceiling double in each round trip after an outage, whose failures said nothing about the provider's
// size. If the provider is slow, it may have been overloaded rather than down.
func (c *capacity) restart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.growQuickly()
}

// growQuickly is restart. mu must be held.
func (c *capacity) growQuickly() {
	if c.mean < c.limits.Timeout/aimPart/2 {
		c.streak = regrowth
	}
}

// responded learns from a call with so many items that the provider has dealt with. inFlight includes that call.
func (c *capacity) responded(took time.Duration, items, inFlight int, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	took = max(took, time.Microsecond)
	first := c.mean == 0
	c.remember(took, now)
	c.quick = max(took, c.mean) <= c.limits.Timeout/quickPart
	if first && c.quick && c.refusals == 0 { // earlier calls didn't time out because they were too many
		c.growQuickly()
	}
	answered := len(c.since(now.Add(-took)))
	alone := answered == 1 && inFlight <= 1
	if c.fastest == 0 || took < c.fastest || alone {
		c.fastest = took
	}
	if answered >= c.proven || now.Sub(c.provenAt) > provenFor*c.limits.Timeout {
		c.proven = answered
		c.provenAt = now
	}
	window := math.Round(float64(answered) * c.growth(took, now))
	if c.limits.Initial > 0 {
		window = min(window, float64(max(c.limits.Initial, boldest*answered)+max(0, inFlight-1)))
	}
	if c.limits.Initial > 0 && answered == 1 && !alone && took > c.limits.Timeout/aimPart {
		window = min(window, float64(c.window)) // the other calls in flight will show whether it works on several at once
	}
	if took <= c.limits.Timeout/quickPart && c.limits.Initial > 0 && !alone { // a quick response shows no queue
		window = max(window, float64(c.window))
	}
	c.window = max(c.leastWindow(took, now), int(min(window, unlimited)))

	c.refusals = 0
	c.streak++
	c.ceiling = min(c.ceiling+min(1, float64(c.streak)/regrowth), unlimited)
	fitting := float64(items) * float64(c.limits.Timeout/aimPart) / float64(took)
	c.batch = max(c.batch, int(min(fitting, float64(c.limits.Batch))))
}

// leastWindow returns how few calls slow responses may leave. If calls overtake each other, the provider has several
// workers, and only one of them may be slow. mu must be held.
func (c *capacity) leastWindow(took time.Duration, now time.Time) int {
	if c.reorders(now) && (c.limits.Initial == 0 || c.isAlwaysSlow()) {
		return limiterLeast
	}
	if c.ceiling == unlimited && c.isAlwaysSlow() && took < 2*c.fastest {
		return min(c.window, limiterLeast) // nothing has timed out, and it takes a few calls to see any overtaken
	}
	return 1
}

// isAlwaysSlow reports whether a call takes longer than it should even without a queue. mu must be held.
func (c *capacity) isAlwaysSlow() bool { return c.fastest > c.limits.Timeout/aimPart }

// reorders reports whether calls have lately overtaken each other. mu must be held.
func (c *capacity) reorders(now time.Time) bool {
	return now.Sub(c.reordered) <= provenFor*c.limits.Timeout
}

// remember adds a response. mu must be held.
func (c *capacity) remember(took time.Duration, now time.Time) {
	if c.overtaken(took, now) {
		c.reordered = now
	}
	c.newest = latest(c.newest, now.Add(-took))
	if n := len(c.responses); n == 2*stretchMost {
		c.responses = slices.Delete(c.responses, 0, n-stretchMost)
	}
	c.responses = append(c.responses, response{at: now, took: took})
	c.mean += (took - c.mean) / time.Duration(min(len(c.responses), recentResponses))
}

// since returns the responses that came after a time. mu must be held.
func (c *capacity) since(at time.Time) []response {
	first := sort.Search(len(c.responses), func(i int) bool { return c.responses[i].at.After(at) })
	return c.responses[first:]
}

// growth returns by which factor the calls in flight may grow, or must shrink, after a call that took so long. mu must be
// held.
func (c *capacity) growth(took time.Duration, now time.Time) float64 {
	byAim := float64(c.limits.Timeout/aimPart) / float64(max(took, c.mean))
	if c.quick {
		return max(byAim, boldest)
	}
	if byAim >= slowGrowth {
		return byAim
	}
	// If calls overtake each other, they differ by themselves. A queue would delay even the quickest.
	quickest := took
	n := 0
	if began := now.Add(-took); c.reordered.After(began) {
		n = len(c.since(began))
	}
	if c.reorders(now) && c.isAlwaysSlow() { // of any other provider, earlier responses may be from better times
		n = max(n, variedResponses)
	}
	for _, r := range c.responses[max(0, len(c.responses)-n):] {
		quickest = min(quickest, r.took)
	}
	unqueued := min(1, float64(max(c.fastest, c.limits.Timeout/aimPart))/float64(quickest))
	return max(byAim, slowGrowth*unqueued*unqueued)
}

// ranOutOfTime reports whether a call may have failed because it waited in the provider's queue.
func (c *capacity) ranOutOfTime(o *exporter.Outcome, took time.Duration, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	late := took >= min(max(shortestDeadline, c.fastest), c.limits.Timeout)
	return o.Cost != machine.Unsent && late && !c.overtaken(took, now)
}

// overtaken reports whether a call that began clearly later than one that ends now has had its response. mu must be held.
func (c *capacity) overtaken(took time.Duration, now time.Time) bool {
	return c.newest.After(now.Add(-took).Add(took / 8))
}

// timedOut learns from a call that ran out of time, while inFlight of limit calls were in flight.
func (c *capacity) timedOut(items, inFlight, limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if items > 1 {
		c.batch = min(c.batch, items/2)
	}
	if c.lowerCeiling(inFlight, limit) {
		c.ceiling = max(c.ceiling, provenPart*float64(c.proven))
	}
}

// refused learns from a call that the provider has refused, and reports whether the lane's other calls had filled it. A
// large provider refuses calls for their rate rather than their number, which is the limiter's concern.
func (c *capacity) refused(health exporter.Health, took time.Duration, inFlight, limit int, now time.Time) (full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limits.Initial == 0 {
		return false
	}
	c.refusals++
	first := c.refusals == 1
	if first {
		c.refusingSince = now
	}
	switch {
	case inFlight <= 1: // the provider is down, or others have filled it
		c.growQuickly()
		return false
	case first && health == exporter.RateLimited: // the lane pauses, so no second refusal would confirm it
		c.lowerCeiling(inFlight, limit)
		return false
	case first: // that may be chance; a full provider refuses the next call too
		return false
	case c.refusals > 2 && !now.Add(-took).Before(c.refusingSince): // it has answered nothing for a whole round trip
		c.ceiling = min(c.ceiling, float64(inFlight-1))
		c.streak = 0
	case c.mean == 0 || took <= c.mean/2: // a distant provider's refusals come together by chance
		c.lowerCeiling(inFlight, limit)
	}
	return true
}

// lowerCeiling allows one call less, and reports whether it did. If most of the limit isn't used, the failure says nothing
// about it. mu must be held.
func (c *capacity) lowerCeiling(inFlight, limit int) bool {
	if 2*inFlight <= limit {
		return false
	}
	c.ceiling = max(1, min(c.ceiling, float64(limit))-1)
	c.streak = 0
	return true
}
