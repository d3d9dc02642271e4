package schedule

import (
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// breaker stops a lane's claims while no call works, so that an outage uses up no attempts. While it is open, it lets
// one item through every ProbeEvery, as a probe. The queue chooses the item. While earlier calls have no response,
// Flow.Room asks less often.
type breaker struct {
	mu          sync.Mutex
	reason      string              // why the lane is paused; "" if it isn't
	open        bool                // only probes pass
	probeAt     time.Time           // no probe passes before
	retryAt     time.Time           // nothing passes before, since the provider has asked for fewer calls
	pause       time.Duration       // the last one that it has asked for
	failing     map[string]struct{} // keys that have failed since lastSuccess, at most failureThreshold
	blocked     map[string]struct{} // keys whose calls were blocked since then, at most blockAfter
	lastSuccess time.Time           // with any key
	lastFailure time.Time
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
	// ProbeEvery is the least time between two probes, before jitter.
	ProbeEvery = 250 * time.Millisecond
	// troubledFor is how long after a failure Troubled reports it.
	troubledFor = 10 * time.Second
	// limitedPause is the longest pause of the whole lane after a refusal that may be about one key alone. After it,
	// another key is tried. If that is refused too, the pause doubles, up to longestLimited or to what the provider
	// asks for.
	limitedPause   = 30 * time.Second
	longestLimited = 5 * time.Minute
	// FirstPause is the first pause of a key that fails, and of a lane whose provider asks for fewer calls.
	FirstPause = time.Second
)

// ProbeReach was the number of items that were claimed for one probe.
//
// Deprecated: a probe claims only the item that Queue.ChooseProbe returns.
const ProbeReach = 100

// Permit says how many items may be claimed.
type Permit struct {
	Items int
	Ahead int       // further items for which slots will most likely be free in a moment
	Probe bool      // the one item is a probe: the breaker is open, or no call in flight gets a response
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
	case now.Before(b.probeAt):
		return Permit{Again: b.probeAt}
	}
	b.probeAt = now.Add(machine.Jitter(ProbeEvery))
	if b.reason == RateLimited {
		b.probeAt = now.Add(b.pause)
	}
	return Permit{Items: 1, Probe: true}
}

// CancelProbe records that the probe wasn't sent: no item was found for it, or the item has to wait. The next one may
// pass at once.
func (b *breaker) CancelProbe() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.probeAt = time.Time{}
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
	switch o.Health {
	case exporter.Healthy:
		b.close()
		b.lastSuccess = now
	case exporter.Unreachable, exporter.Blocked:
		b.lastFailure = now
		if o.Health == exporter.Blocked {
			remember(&b.blocked, key, blockAfter)
		} else {
			remember(&b.failing, key, failureThreshold)
		}
		if b.open || b.trouble() && now.Sub(b.lastSuccess) >= failureWindow {
			b.trip(Unreachable, now)
		}
	case exporter.Unauthorized:
		b.trip(Unauthorized, now)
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
	b.open, b.reason, b.retryAt, b.probeAt = true, RateLimited, now.Add(machine.Jitter(b.pause)), time.Time{}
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

// Troubled reports whether the breaker is open, or a call has failed lately. Then it matters which item goes next.
func (b *breaker) Troubled(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open || now.Sub(b.lastFailure) < troubledFor
}

// isOpen reports whether only probes pass.
func (b *breaker) isOpen() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.open
}

// waive makes a failure cost no attempt: while the provider is in trouble, or fails for the item's key, the failure
// says nothing about the item.
func waive(o *exporter.Outcome) {
	failed := o.Health == exporter.Unreachable || o.Health == exporter.Blocked
	if failed && o.Kind == exporter.Retry && o.Cost == machine.Counted {
		o.Cost = machine.Waived
	}
}

// Resume ends the pause, since the provider has passed a check that needed no item.
func (b *breaker) Resume() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.close()
}

// close lets everything pass again. mu must be held.
func (b *breaker) close() {
	b.reason, b.open, b.retryAt, b.pause = "", false, time.Time{}, 0
	clear(b.failing)
	clear(b.blocked)
}

// trip opens the breaker. A pause that the provider has asked for goes on. mu must be held.
func (b *breaker) trip(reason string, now time.Time) {
	if !b.open || b.reason == RateLimited {
		b.probeAt = now.Add(machine.Jitter(ProbeEvery))
	}
	if b.open = true; !now.Before(b.retryAt) {
		b.reason = reason
	}
}

// paused returns why the lane is paused, or "" if it isn't.
func (b *breaker) paused() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.reason
}

// Paused returns why the lane is paused and when the next item may pass, or "" and nil if it isn't.
func (b *breaker) Paused(now time.Time) (reason string, next *time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.reason == "" {
		return "", nil
	}
	at := latest(now, b.retryAt)
	if b.open {
		at = latest(at, b.probeAt)
	}
	return b.reason, &at
}
