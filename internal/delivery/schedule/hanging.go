package schedule

import (
	"slices"
	"time"
)

// If a billing provider hangs for some customers, their calls would take every slot until their timeouts. So a lane whose
// slots are all taken ends such calls early. That is safe, since the provider ignores a repeated identifier.

const (
	// A call hangs if it has no response hangsAfter usual durations, and ProbeEvery, after a later call got one.
	hangsAfter = 3
	// Hanging calls may keep one in hangingPart of the slots.
	hangingPart = 4
	// A provider is silent after silentAfter usual durations without a response.
	silentAfter = 8
)

// flight is a call that may be ended early.
type flight struct {
	began     time.Time
	overtaken time.Time // when a call that began later got its response; zero if none has
	cancel    func()
}

// CallBegan adds a call that Advance may end with cancel.
func (f *Flow) CallBegan(now time.Time, cancel func()) *flight {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &flight{began: now, cancel: cancel}
	f.flights = append(f.flights, c)
	return c
}

// CallEnded removes a call. responded reports whether the provider has responded.
func (f *Flow) CallEnded(c *flight, responded bool, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.Index(f.flights, c)
	if i < 0 {
		return
	}
	for _, earlier := range f.flights[:i] {
		if responded && earlier.overtaken.IsZero() {
			earlier.overtaken = now
		}
	}
	f.flights = slices.Delete(f.flights, i, i+1)
}

// endHanging ends the calls that hang, except for the oldest: they may only be slow, and in an outage their timeouts will
// tell. While the provider is silent, it ends one at a time, to see whether another gets a response. mu must be held.
func (f *Flow) endHanging(now time.Time) {
	keep := max(1, int(f.limit.calls)/hangingPart)
	silence := max(lately, silentAfter*f.limit.usual)
	if f.limit.usual == 0 {
		silence = min(max(lately, f.limits.Timeout/silentAfter), longestProbeGap)
	}
	gap := max(ProbeEvery, 2*f.limit.usual)
	for len(f.flights) > keep {
		c := f.flights[keep]
		hangs := !c.overtaken.IsZero() && now.Sub(c.overtaken) >= hangsAfter*f.limit.usual+ProbeEvery
		silent := now.Sub(c.began) >= silence && now.Sub(f.lastEnded) >= gap
		if !hangs && !silent {
			return
		}
		c.cancel()
		f.flights = slices.Delete(f.flights, keep, keep+1)
		f.lastEnded = now
	}
}
