package schedule

import (
	"sync"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

const (
	// The first pause is half a timeout, and it doubles so many times. At four timeouts, three relays together send
	// clearly less than a receiver finishes that needs a whole timeout for each call.
	pauseDoublings = 3
	// A receiver that was quick more likely hangs than works, so it gets no pause in so many rounds of timeouts.
	patientRounds = 7
	// codeGatewayTimeout is how a proxy says that it has left a call in the receiver's queue.
	codeGatewayTimeout = "http_504"
)

// backoff lets a receiver that may be small (Limits.Initial) empty its queue. A call that has timed out is probably still
// in that queue, so the calls must become rarer than the receiver's responses could be: one at a time, with a pause that
// doubles. Only a response ends that. A refusal costs the receiver nothing, and changes nothing here.
//
// While only a few items have timed out, they may hang by themselves. Then the pause is theirs, and others don't wait.
type backoff struct {
	mu      sync.Mutex
	items   map[string]struct{} // items or keys that have timed out since the last response, at most failureThreshold
	rounds  int                 // of timeouts; calls that were in flight together are one round
	roundAt time.Time           // when the latest round was counted
	single  bool                // the lane makes one call at a time
	until   time.Time           // and none before
}

// lateCall is a call that has timed out.
type lateCall struct {
	Call
	wasQuick bool // the receiver's latest responses were
	hangs    bool // its item has failed before, while the receiver took others
}

// timedOut pauses the lane, or else returns how long the call's items have to wait.
func (b *backoff) timedOut(c lateCall, timeout time.Duration, now time.Time) (itemPause time.Duration) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !now.Add(-c.Took).Before(b.roundAt) {
		b.rounds++
		b.roundAt = now
	}
	rounds := b.rounds
	threshold := quietThreshold
	if c.wasQuick {
		rounds -= patientRounds
		threshold = failureThreshold
	}
	var pause time.Duration
	if rounds > 0 {
		pause = machine.Jitter(timeout / 2 << min(rounds-1, pauseDoublings))
	}
	if c.wasQuick && c.hangs {
		return pause
	}

	first := len(b.items) == 0
	remember(&b.items, c.Domain, failureThreshold)
	b.single = len(b.items) >= threshold
	if !b.single && !first {
		return pause
	}
	b.until = now.Add(pause)
	return 0
}

// responded ends the pause. A slow response takes back only one round: if the receiver has no room for a call of each
// relay, those that rarely get a response leave it to the others.
func (b *backoff) responded(quick bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	clear(b.items)
	b.rounds = max(0, min(b.rounds-1, pauseDoublings))
	if quick {
		b.rounds = 0
	}
	b.single = false
	b.until = time.Time{}
}

// next returns when the next call may begin, and whether it has to be the only one in flight.
func (b *backoff) next() (at time.Time, single bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.until, b.single
}

// pausesLane reports whether the lane sends so little that it has to show as paused.
func (b *backoff) pausesLane(timeout time.Duration, now time.Time) bool {
	at, single := b.next()
	return single || at.Sub(now) > timeout
}

// backOff learns from a call that ran out of time, and postpones its items if the lane goes on without them.
func (f *Flow) backOff(c Call, outcomes []exporter.Outcome, now time.Time) {
	abandoned := c.Took >= f.limits.Timeout*9/10 || strongest(outcomes).Code == codeGatewayTimeout
	if f.limits.Initial == 0 || !abandoned {
		return
	}
	failedBefore := !f.isolation.failedAt(c.Domain).IsZero()
	late := lateCall{
		Call:     c,
		wasQuick: f.capacity.isQuick(),
		hangs:    failedBefore && f.isolation.failuresAfter(c.Domain, f.breaker.Succeeded()) == 0,
	}
	pause := f.backoff.timedOut(late, f.limits.Timeout, now)
	if pause == 0 || f.blamesItems(c, outcomes) { // a failure that uses an attempt has the policy's backoff
		return
	}
	for i := range outcomes {
		outcomes[i].After = max(outcomes[i].After, pause)
	}
}

// Paused returns why the lane is paused and when the next item may pass, or "" and nil if it isn't.
func (f *Flow) Paused(now time.Time) (reason string, next *time.Time) {
	reason, next = f.breaker.Paused(now)
	if at, _ := f.backoff.next(); next != nil && at.After(*next) {
		next = &at
	}
	return reason, next
}
