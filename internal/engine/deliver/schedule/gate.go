package schedule

import (
	"time"

	"github.com/weir-relay/weir/exporter"
)

// Reasons for which a lane is paused, as the metric lane_paused names them.
const (
	Unreachable  = "unreachable"
	Unauthorized = "unauthorized"
	RateLimited  = "rate_limited"
)

const (
	// outageAfter is how many keys or items must have failed since the last success for an outage. It takes blockedAfter if
	// a firewall in front of a provider has refused them, since it may object to the names of some customers.
	outageAfter  = 5
	blockedAfter = 50
	// ProbeEvery is the least time between two probes, before jitter.
	ProbeEvery = 250 * time.Millisecond
	// longestProbeGap is the longest, unless a small destination needs time to empty its queue.
	longestProbeGap = 2 * time.Second
	// FirstPause is the first pause of a customer that fails, and of an item that the destination had no room for.
	FirstPause = time.Second
	// doubtfulWait is how long the lane waits at first after a refusal that may concern only one key.
	doubtfulWait = 30 * time.Second
	// longestPause ends the doubling of that wait, and of a failing customer's pause.
	longestPause = 5 * time.Minute
)

// state says what a lane may send.
type state uint8

const (
	sending state = iota // as many calls as the limit allows
	probing              // single items, to find out whether the destination works again
	waiting              // nothing, since the destination has asked for that
)

// gate is a circuit breaker: https://martinfowler.com/bliki/CircuitBreaker.html.
//
//	from      event                                           to
//	sending   an outage, a failed check, refused credentials  probing
//	probing   a call succeeds, or a check passes              sending
//	either    the destination asks for fewer calls            waiting
//	waiting   the time is over                                the state before
type gate struct {
	reason    string              // why the lane probes; "" if it doesn't
	changedAt time.Time           // when it last began or ceased to
	probeAt   time.Time           // no call begins before, unless one succeeds
	failed    map[string]struct{} // keys or items, since the last success; at most blockedAfter

	waitUntil time.Time
	wait      time.Duration // the length of the latest wait; 0 after a success
	binding   bool          // the wait goes on even if a call in flight succeeds
}

func (g *gate) state(now time.Time) state {
	switch {
	case now.Before(g.waitUntil):
		return waiting
	case g.reason != "":
		return probing
	}
	return sending
}

// paused returns why the lane is paused, or "".
func (g *gate) paused(now time.Time) string {
	if g.state(now) == waiting {
		return RateLimited
	}
	return g.reason
}

// count adds a failure of a key or an item.
func (g *gate) count(domain string) {
	if len(g.failed) < blockedAfter {
		g.failed[domain] = struct{}{}
	}
}

// failsForAll reports whether enough keys or items have failed for an outage.
func (g *gate) failsForAll(latest exporter.Health) bool {
	if latest == exporter.Blocked {
		return len(g.failed) >= blockedAfter
	}
	return len(g.failed) >= outageAfter
}

// probeGap returns the time between probes: a quarter of the outage so far, from ProbeEvery up to longest.
func (g *gate) probeGap(longest time.Duration, now time.Time) time.Duration {
	return max(ProbeEvery, min(now.Sub(g.changedAt)/4, longest))
}

// startProbing pauses the lane. Like the next two methods, it needs mu.
func (f *Flow) startProbing(reason string, now time.Time) {
	if f.gate.reason == "" {
		f.gate.changedAt = now
		f.gate.probeAt = now.Add(f.jitter(ProbeEvery))
	}
	f.gate.reason = reason
}

// startWaiting pauses the lane after a refusal that asks for fewer calls. If that names no time, the wait doubles up to
// longest, or FirstPause if that is more.
func (f *Flow) startWaiting(o *exporter.Outcome, longest time.Duration, now time.Time) {
	g := &f.gate
	switch {
	case g.state(now) == waiting && (!o.All || o.Pause <= g.wait): // the calls in flight all say the same
		return
	case o.Pause == 0:
		g.wait = max(ProbeEvery, min(2*g.wait, max(longest, FirstPause)))
	case o.All || o.Pause <= doubtfulWait:
		g.wait = o.Pause
	default:
		g.wait = min(max(2*g.wait, doubtfulWait), longestPause, o.Pause)
		f.startProbing(RateLimited, now)
	}
	g.waitUntil = now.Add(f.jitter(g.wait))
	g.binding = o.Pause > 0 && f.limit.small()
}

// startSending ends a pause, since the destination works.
func (f *Flow) startSending(now time.Time) {
	g := &f.gate
	if (g.reason != "" || g.wait > lately) && f.limit.usual < lately { // a slow destination may have been overloaded, not down
		f.limit.slowStart = true
	}
	if f.jammedAt.After(f.succeeded) && f.limit.usual > 0 && f.limit.usual < ProbeEvery { // so quick that the items were at fault
		f.limit.slowStart = true
	}
	clear(g.failed)
	g.probeAt = time.Time{}
	if !g.binding || g.state(now) != waiting {
		g.wait = 0
		g.waitUntil = time.Time{}
	}
	if g.reason == "" {
		return
	}
	g.reason = ""
	g.changedAt = now
	f.failures.release()
	f.Free()
}

// Paused returns why the lane is paused and when the next item may pass, or "" and nil if it isn't.
func (f *Flow) Paused(now time.Time) (reason string, next *time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch f.gate.state(now) {
	case waiting:
		next = new(f.gate.waitUntil)
	case probing:
		next = new(latest(now, f.gate.probeAt))
	}
	return f.gate.paused(now), next
}

// MayBeDown reports whether calls have failed since the last success, but too few to pause the lane. A check of the
// destination may tell whether it is down: see Pause.
func (f *Flow) MayBeDown() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mayBeDown()
}

func (f *Flow) mayBeDown() bool { return f.gate.reason == "" && len(f.gate.failed) > 0 }

// Pause pauses the lane since its destination has failed a check, unless a call has succeeded meanwhile. It reports
// whether it did.
func (f *Flow) Pause(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.mayBeDown() {
		return false
	}
	f.startProbing(Unreachable, now)
	return true
}

// Resume ends the pause, since the destination has passed a check that needed no item.
func (f *Flow) Resume() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gate.binding = false
	f.startSending(f.now)
}

// RetryNow ends every wait of the lane and its keys, since a person has asked for that. A lane that probes goes on probing.
func (f *Flow) RetryNow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gate.waitUntil = time.Time{}
	f.gate.probeAt = time.Time{}
	f.failures.release()
	for _, r := range f.failures.records {
		r.askedUntil = time.Time{}
	}
	f.Free()
}

// CancelProbe records that a probe wasn't sent. The next one may pass at once.
func (f *Flow) CancelProbe() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gate.probeAt = time.Time{}
}
