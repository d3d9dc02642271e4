package schedule

import (
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// breaker stops a lane's claims while the provider is in trouble, so that an outage uses up no attempts. While it is
// open, it lets one item through at a time, as a probe, after a pause that doubles.
type breaker struct {
	mu          sync.Mutex
	reason      string    // why the lane is paused; "" if it isn't
	open        bool      // only probes pass
	probing     bool      // a probe is under way
	retryAt     time.Time // nothing passes before
	pause       time.Duration
	failing     map[string]struct{} // keys that have failed since lastSuccess, at most failureThreshold
	blocked     map[string]struct{} // keys whose calls were blocked since then, at most blockAfter
	refused     map[string]struct{} // keys that were refused as unauthorized since then, at most 2
	lastSuccess time.Time           // with any key
}

// Reasons for which a lane is paused, as the metric lane_paused names them.
const (
	Unreachable  = "unreachable"
	Unauthorized = "unauthorized"
	RateLimited  = "rate_limited"
)

// These are the breaker's constants.
const (
	// failureThreshold is the number of keys that must have failed since the last success before the breaker opens, and
	// failureWindow the least time since that success. A single failing key is isolated instead. And if half of the
	// customers fail, the successes of the others come every few milliseconds.
	failureThreshold = 5
	failureWindow    = time.Second
	// blockAfter is the threshold for calls that something between weir and the provider has blocked. A firewall that
	// objects to the names of a few customers is no outage; one that blocks everybody is.
	blockAfter = 50
	// ProbeReach is how many items are claimed to find one for a probe whose key hasn't failed yet.
	ProbeReach = 100
	// limitedPause is the longest pause of the whole lane after a refusal that may be about one key alone. After it,
	// another key is tried. If that is refused too, the pause doubles, up to longestLimited or to what the provider
	// asks for.
	limitedPause   = 30 * time.Second
	longestLimited = 5 * time.Minute
	// FirstPause is the pause after the breaker has opened. It doubles with every failed probe.
	FirstPause   = time.Second
	longestPause = time.Minute
	// longestAlone is the longest pause while only one key has been refused as unauthorized. The refusal may be about
	// that key alone, and then the first item of another one must not wait for long.
	longestAlone = 2 * time.Second
)

// Permit says how many items may be claimed.
type Permit struct {
	Items int
	Probe bool      // only one of the items may be sent, and the breaker waits for its outcome
	Again time.Time // if Items is 0: when to ask again; zero: when something has changed
	Rated bool      // the lane's own rate limit allows none
}

// allow returns how many of n items may be claimed at now.
func (b *breaker) allow(n int, now time.Time) Permit {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case now.Before(b.retryAt):
		return Permit{Again: b.retryAt}
	case !b.open:
		if b.reason == RateLimited {
			b.reason = ""
		}
		return Permit{Items: n}
	case b.probing:
		return Permit{}
	}
	b.probing = true
	return Permit{Items: min(n, 1) * ProbeReach, Probe: true}
}

// CancelProbe records that the probe wasn't sent: no item was found for it, or the item has to wait.
func (b *breaker) CancelProbe() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probing = false
}

// record learns from a call for key. o is the call's strongest outcome, and probe reports that the call was the probe.
// In the same step, record waives the cost of the outcomes if the provider is in trouble: so if many calls fail at the
// same moment, only as many attempts count as are needed to notice the outage.
func (b *breaker) record(key string, o *exporter.Outcome, outcomes []exporter.Outcome, probe bool, now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range outcomes {
		if b.open || b.trouble() {
			waive(&outcomes[i])
		}
	}
	if probe {
		b.probing = false
	}
	switch o.Health {
	case exporter.Healthy:
		b.close()
		b.lastSuccess = now
	case exporter.Unreachable, exporter.Blocked:
		if o.Health == exporter.Blocked {
			remember(&b.blocked, key, blockAfter)
		} else {
			remember(&b.failing, key, failureThreshold)
		}
		if b.open || b.trouble() && now.Sub(b.lastSuccess) >= failureWindow {
			b.trip(Unreachable, probe, now)
		}
	case exporter.Unauthorized:
		remember(&b.refused, key, 2)
		b.trip(Unauthorized, probe, now)
	case exporter.RateLimited:
		if now.Before(b.retryAt) {
			break
		}
		if !o.All && o.Pause > limitedPause || probe && b.reason == RateLimited {
			b.limit(o, now)
			break
		}
		// This doesn't open the breaker: the provider works, and only wants fewer calls.
		b.pause = max(min(max(2*b.pause, FirstPause), max(o.After, FirstPause)), o.Pause)
		b.reason, b.retryAt = RateLimited, now.Add(machine.Jitter(b.pause))
	}
}

// limit pauses the lane for a part of the time that a refusal asks for. After it, one item is tried. mu must be held.
func (b *breaker) limit(o *exporter.Outcome, now time.Time) {
	next := limitedPause
	if b.open && b.reason == RateLimited {
		next = min(2*b.pause, longestLimited)
	}
	b.pause = min(next, max(o.Pause, FirstPause))
	b.open, b.reason, b.retryAt = true, RateLimited, now.Add(machine.Jitter(b.pause))
}

// trouble reports whether the provider fails for everybody, and not only for a few keys. mu must be held.
func (b *breaker) trouble() bool {
	return len(b.failing) >= failureThreshold || len(b.blocked) >= blockAfter
}

// remember adds key to keys, unless these are most already.
func remember(keys *map[string]struct{}, key string, most int) {
	if *keys == nil {
		*keys = map[string]struct{}{}
	}
	if len(*keys) < most {
		(*keys)[key] = struct{}{}
	}
}

// Succeeded returns when the provider last worked.
func (b *breaker) Succeeded() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.lastSuccess
}

// failed reports whether key has failed since the provider last worked.
func (b *breaker) failed(key string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	_, failed := b.failing[key]
	_, blocked := b.blocked[key]
	_, refused := b.refused[key]
	return failed || blocked || refused
}

// waive makes a failure cost no attempt: while the provider is in trouble, or fails for the item's key, the failure
// says nothing about the item.
func waive(o *exporter.Outcome) {
	failed := o.Health == exporter.Unreachable || o.Health == exporter.Blocked
	if failed && o.Kind == exporter.Retry && o.Cost == machine.Counted {
		o.Cost = machine.Waived
	}
}

// close lets everything pass again. mu must be held.
func (b *breaker) close() {
	b.reason, b.open, b.probing, b.retryAt, b.pause = "", false, false, time.Time{}, 0
	clear(b.failing)
	clear(b.blocked)
	clear(b.refused)
}

// trip opens the breaker, or lengthens the pause after a failed probe. Calls that were in flight when it opened don't
// lengthen the pause. mu must be held.
func (b *breaker) trip(reason string, probe bool, now time.Time) {
	if b.open && !probe {
		return
	}
	longest := longestPause
	if reason == Unauthorized && len(b.refused) < 2 {
		longest = longestAlone
	}
	b.pause = min(max(2*b.pause, FirstPause), longest)
	if !b.open {
		b.pause = FirstPause
	}
	b.open, b.reason = true, reason
	b.retryAt = now.Add(machine.Jitter(b.pause))
}

// paused returns why the lane is paused, or "" if it isn't.
func (b *breaker) paused() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reason
}

// Paused returns why the lane is paused, or "" if it isn't, and when the next item may pass. next is nil while a probe
// is under way.
func (b *breaker) Paused(now time.Time) (reason string, next *time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.reason != "" && !b.probing {
		at := b.retryAt
		if at.Before(now) {
			at = now
		}
		next = &at
	}
	return b.reason, next
}
