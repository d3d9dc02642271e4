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
	// longestPause ends the doubling of a failing customer's pause, and of gate.othersGap.
	longestPause = 5 * time.Minute
)

// state says what a lane may send.
type state uint8

const (
	sending state = iota // as many calls as the limit allows
	probing              // single items, to find out whether the destination works again
	waiting              // nothing for those whom the destination has asked to wait, and single items of others
)

// gate is a circuit breaker: https://martinfowler.com/bliki/CircuitBreaker.html.
//
//	from      event                                           to
//	sending   an outage, a failed check, refused credentials  probing
//	probing   a call succeeds, or a check passes              sending
//	either    the destination asks for fewer calls            waiting
//	waiting   the time is over                                the state before
//	waiting   a call of another party succeeds                sending
type gate struct {
	reason    string              // why the lane probes; "" if it doesn't
	changedAt time.Time           // when it last began or ceased to
	probeAt   time.Time           // no call begins before, unless one succeeds
	failed    map[string]struct{} // keys or items, since the last success; at most blockedAfter

	wait      pause
	othersAt  time.Time     // from then on, parties that weren't refused may try single calls during the wait
	othersGap time.Duration // how long they had to wait for that; 0 after a success
}

func (g *gate) state(now time.Time) state {
	switch {
	case g.wait.lasts(now):
		return waiting
	case g.reason != "":
		return probing
	}
	return sending
}

// claims returns the state by which items are claimed. single reports that the lane waits, but that it is time for an
// item of a party that wasn't refused.
func (g *gate) claims(now time.Time) (s state, single bool) {
	s = g.state(now)
	switch {
	case s != waiting || now.Before(g.othersAt):
		return s, false
	case g.reason != "":
		return probing, true
	}
	return sending, true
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

// startProbing pauses the lane. Like the next method, it needs mu.
func (f *Flow) startProbing(reason string, now time.Time) {
	if f.gate.reason == "" {
		f.gate.changedAt = now
		f.gate.probeAt = now.Add(f.jitter(ProbeEvery))
	}
	f.gate.reason = reason
}

// startSending ends a pause, since the destination works.
func (f *Flow) startSending(now time.Time) {
	g := &f.gate
	if (g.reason != "" || g.wait.length > lately) && f.limit.usual < lately { // a slow destination may have been overloaded, not down
		f.limit.slowStart = true
	}
	if f.jammedAt.After(f.succeeded) && f.limit.usual > 0 && f.limit.usual < ProbeEvery { // so quick that the items were at fault
		f.limit.slowStart = true
	}
	clear(g.failed)
	g.probeAt = time.Time{}
	g.wait.end(now)
	g.othersGap = 0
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
		next = new(f.gate.wait.until)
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
	f.gate.wait.binding = false
	f.startSending(f.now)
}

// RetryNow ends every wait of the lane and its keys, since a person has asked for that. A lane that probes goes on probing.
func (f *Flow) RetryNow() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gate.wait.until = time.Time{}
	f.heldUntil = time.Time{}
	f.gate.probeAt = time.Time{}
	f.failures.release()
	for _, r := range f.failures.records {
		r.asked.until = time.Time{}
	}
	f.Free()
}

// CancelProbe records that a probe wasn't sent. The next one may pass at once.
func (f *Flow) CancelProbe() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gate.probeAt = time.Time{}
}
