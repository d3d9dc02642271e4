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
	// If all slots are taken, a call without a response for silentUsual usual durations, at least for silent, is given
	// up every ProbeEvery, to find out whether another gets one. One in silentPart of the calls stays: if it is an
	// outage, their timeouts will tell. Before the first response, the wait is a part of the timeout, up to silentFirst.
	silentFirst = 2500 * time.Millisecond
	silent      = time.Second
	silentUsual = 8
	silentPart  = 2
)

// flights are the calls of a Keyed exporter that are in flight. If the provider hangs for some customers, their calls would take
// every slot until their timeouts, and everybody would wait (lesson 35). So hanging calls may keep only a part of the
// slots; the others are given up if all slots are taken. That is safe at any time, since the item is sent again under
// the same identifier.
type flights struct {
	mu    sync.Mutex
	open  map[*flight]struct{}
	ended time.Time // when a call last ended, or was given up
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
	for other := range f.open {
		if other.overtaken.IsZero() && other.began.Before(c.began) {
			other.overtaken = now
		}
	}
}

// giveUp gives up calls that hang. It is called if all slots are taken. usual is how long a response usually takes, or
// 0 if none has come yet. It returns when to call it again, unless a call ends before.
func (f *flights) giveUp(slots int, usual, timeout time.Duration, now time.Time) (again time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	later := func(at time.Time) {
		if again.IsZero() || at.Before(again) {
			again = at
		}
	}
	var all, hanging []*flight
	for c := range f.open {
		if !c.gaveUp {
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b *flight) int { return a.began.Compare(b.began) })
	for _, c := range all {
		switch at := c.overtaken.Add(hangsUsual*usual + hangsMore); {
		case c.overtaken.IsZero():
		case now.Before(at):
			later(at)
		default:
			hanging = append(hanging, c)
		}
	}
	if n := len(hanging) - slots/hangingPart; n > 0 {
		f.drop(hanging[:n], now)
		return now.Add(hangsMore)
	}
	silence := max(silent, silentUsual*usual)
	if usual == 0 {
		silence = min(max(silent, timeout/silentUsual), silentFirst)
	}
	later(now.Add(silence)) // some calls may not have begun yet
	keep := max(1, len(all)/silentPart)
	if len(all) <= keep {
		return again
	}
	if at := latest(all[keep].began.Add(silence), f.ended.Add(ProbeEvery)); now.Before(at) {
		later(at)
		return again
	}
	f.drop(all[keep:keep+1], now)
	return now.Add(ProbeEvery)
}

// drop cancels calls. mu must be held.
func (f *flights) drop(calls []*flight, now time.Time) {
	f.ended = now
	for _, c := range calls {
		c.gaveUp = true
		c.cancel()
	}
}
