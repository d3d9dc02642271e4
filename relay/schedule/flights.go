package schedule

import (
	"slices"
	"sync"
	"time"
)

// This file finds calls that hang while the provider responds to others.

// These are the constants of calls that hang.
const (
	// A call hangs if it still has no response hangsUsual usual durations, plus hangsMore, after a call that began
	// later got one.
	hangsUsual = 3
	hangsMore  = 250 * time.Millisecond
	// Hanging calls may keep one in hangingPart of the slots.
	hangingPart = 4
	// If all slots are taken and the provider is silent, calls are given up one by one, to find out whether another gets
	// a response. One in silentPart of the calls stays: if it is an outage, their timeouts will tell.
	silentPart = 2
)

// flights are the calls of a Keyed exporter that are in flight. If the provider hangs for some customers, their calls would take
// every slot until their timeouts, and everybody would wait. So hanging calls may keep only a part of the
// slots; the others are given up if all slots are taken. That is safe at any time, since the item is sent again under
// the same identifier.
type flights struct {
	mu        sync.Mutex
	open      map[*flight]struct{}
	ended     time.Time // when a call last ended, or was given up
	responded time.Time // when a call last got a response
}

// flight is one call.
type flight struct {
	began     time.Time
	overtaken time.Time // when a call that began later got its response; zero if none has
	cancel    func()
	gaveUp    bool
}

// CallBegan adds a call. cancel gives it up.
func (f *flights) CallBegan(now time.Time, cancel func()) *flight {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.open == nil {
		f.open = map[*flight]struct{}{}
	}
	c := &flight{began: now, cancel: cancel}
	f.open[c] = struct{}{}
	return c
}

// CallEnded removes a call. responded reports whether the provider has responded.
func (f *flights) CallEnded(c *flight, responded bool, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.open, c)
	f.ended = now
	if !responded {
		return
	}
	f.responded = now
	for other := range f.open {
		if other.overtaken.IsZero() && other.began.Before(c.began) {
			other.overtaken = now
		}
	}
}

// giveUpOvertaken gives up the calls that hang while others get responses, except for a part of the slots. usual is how
// long a response usually takes. It returns when to call it again, unless a call ends before; zero if there is no need.
func (f *flights) giveUpOvertaken(slots int, usual time.Duration, now time.Time) (again time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var hanging []*flight
	for _, c := range f.awaited() {
		switch at := c.overtaken.Add(hangsUsual*usual + hangsMore); {
		case c.overtaken.IsZero():
		case now.Before(at):
			again = earliest(again, at)
		default:
			hanging = append(hanging, c)
		}
	}
	if n := len(hanging) - slots/hangingPart; n > 0 {
		f.drop(hanging[:n], now)
		return now.Add(hangsMore)
	}
	return again
}

// giveUp is giveUpOvertaken for a lane that may make no further call at all. So it also gives up a call if the provider
// is silent. usual is 0 if no response has come yet.
func (f *flights) giveUp(slots int, usual, timeout time.Duration, now time.Time) (again time.Time) {
	again = f.giveUpOvertaken(slots, usual, now)
	f.mu.Lock()
	defer f.mu.Unlock()
	silence := silentAfter(usual, timeout)
	again = earliest(again, now.Add(silence)) // some calls may not have begun yet
	all := f.awaited()
	keep := max(1, len(all)/silentPart)
	if len(all) <= keep {
		return again
	}
	gap := silenceGap(f.ended.Sub(latest(all[0].began, f.responded))/2, usual)
	if at := latest(all[keep].began.Add(silence), f.ended.Add(gap)); now.Before(at) {
		return earliest(again, at)
	}
	f.drop(all[keep:keep+1], now)
	return now.Add(ProbeEvery)
}

// awaited returns the calls that weren't given up, oldest first. mu must be held.
func (f *flights) awaited() []*flight {
	var all []*flight
	for c := range f.open {
		if !c.gaveUp {
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b *flight) int { return a.began.Compare(b.began) })
	return all
}

// drop cancels calls. mu must be held.
func (f *flights) drop(calls []*flight, now time.Time) {
	f.ended = now
	for _, c := range calls {
		c.gaveUp = true
		c.cancel()
	}
}

// earliest returns the earlier of two times, where zero is never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}
