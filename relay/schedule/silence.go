package schedule

import "time"

// If no call in flight gets a response, the provider may be down, hang for just those items, or still be working on them.
// Only a further call can tell, but in the last case it makes the provider's queue longer. This file spaces such calls
// until they time out. For a small receiver, backoff takes over then.

const (
	// A provider is silent after silentUsual usual durations without a response, and at least after silent. Before its
	// first response, the wait is a part of the timeout, up to silentFirst.
	silentFirst = 2500 * time.Millisecond
	silent      = time.Second
	silentUsual = 8

	// longestGap is the longest time between two calls to a silent provider that used to respond quickly.
	longestGap = 4 * time.Second
	// longestRefusedGap is the longest time between two probes of a small receiver while it refuses them at once.
	longestRefusedGap = 2 * time.Second
)

// silentAfter returns after how long without a response a provider is silent. usual is 0 before its first response.
func silentAfter(usual, timeout time.Duration) time.Duration {
	if usual == 0 {
		return min(max(silent, timeout/silentUsual), silentFirst)
	}
	return max(silent, silentUsual*usual)
}

// silenceGap returns the time from a call that began after so much silence to the next one.
func silenceGap(silence, usual time.Duration) time.Duration {
	return max(ProbeEvery, min(silence, longestGap), 2*usual)
}

// refusedProbeAt returns when a small receiver that refuses calls gets the next probe, or zero if the breaker's pace holds.
// Another relay may be filling the receiver.
func (f *Flow) refusedProbeAt() time.Time {
	if !f.capacity.isRefusing() {
		return time.Time{}
	}
	succeeded := f.breaker.Succeeded()
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lastSent.Add(min(f.lastSent.Sub(succeeded)/4, longestRefusedGap))
}

// extraCallAt returns when a lane that has used up its limit may make one more call, or else when to ask again. It gives
// up calls that hang.
func (f *Flow) extraCallAt(limit, inFlight int, now time.Time) time.Time {
	usual := f.limiter.Usual()
	if usual > 0 {
		usual = max(usual, f.capacity.latency()) // which notices sooner that the provider has become slow
	}
	if inFlight >= f.limiter.Limit() {
		return f.flights.giveUp(limit, usual, f.limits.Timeout, now)
	}
	again := f.flights.giveUpOvertaken(limit, usual, now)
	if f.limits.Initial > 0 && inFlight > limit && !f.capacity.isQuick() {
		return earliest(again, now.Add(f.limits.Timeout)) // it may have room for hardly any call, so one further call is enough
	}
	succeeded := f.breaker.Succeeded()

	f.mu.Lock()
	defer f.mu.Unlock()
	since := latest(f.busySince, succeeded)
	silence := f.lastSent.Sub(since)
	gap := silenceGap(silence, usual)
	wait := silentAfter(usual, f.limits.Timeout)
	if f.limits.Initial == 1 && usual == 0 {
		wait = silent // one item that hangs has stopped the whole lane
	}
	return earliest(again, latest(since.Add(wait), f.lastSent.Add(gap)))
}
