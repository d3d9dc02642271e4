package schedule

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Flow joins everything that limits what a lane sends: memory, the rate, the breaker, the limiter, and isolated keys.

// These are the limits of what a lane holds in memory.
const (
	MaxClaim     = 1000     // items of one claim
	PayloadBound = 32 << 20 // bytes of payloads, from the claim to the outcome
	payloadMost  = 1 << 20  // bytes of one payload, as in the schema
)

// Flow decides how many items may go to the provider, and whose items wait. It learns from every call.
//
// A claim asks for as many items as fit if their payloads are as large as the last ones. If they are larger, those that
// don't fit go back unsent.
//
// Invariant: bytes <= PayloadBound, unless a single payload is larger.
type Flow struct {
	limits exporter.Limits
	rate   *rate.Limiter // of calls; nil: no bound
	shared *Rate
	*limiter
	capacity *capacity
	backoff  backoff
	breaker
	isolation
	flights
	Freed chan struct{} // has a token if there may be room for more

	mu    sync.Mutex
	items int // claimed, without an outcome yet
	bytes int // of their payloads
	size  int // average payload of the last claim
	calls int // in flight

	free   int       // slots that the latest claim could fill
	asked  time.Time // when it began
	filled time.Time // the same if it filled them all, so the lane has a backlog; otherwise zero

	lastSent   time.Time // when the claim of the latest call began
	sentBefore time.Time // lastSent before that call, in case it isn't made after all
	busySince  time.Time // lastSent of the latest call that found none in flight, unless timedOut
	timedOut   bool      // the latest call that ended got no response in time
}

// NewFlow returns the flow of a lane whose exporter has these limits.
func NewFlow(limits exporter.Limits) *Flow { return NewSharedFlow(limits, NewRate(limits.Rate)) }

// NewSharedFlow is NewFlow with a rate that other flows use too. It takes the place of limits.Rate.
func NewSharedFlow(limits exporter.Limits, shared *Rate) *Flow {
	shared = cmp.Or(shared, &Rate{})
	return &Flow{
		limits:   limits,
		rate:     shared.tokens,
		shared:   shared,
		limiter:  newLimiter(limits.Concurrency),
		capacity: newCapacity(limits),
		Freed:    make(chan struct{}, 1),
	}
}

// Stretch lets the calls in flight exceed Limits.Concurrency, as far as the rate needs it. Call it before the first call.
func (f *Flow) Stretch() {
	f.limiter.goal = f.rate
	f.limiter.slowStart = true
}

// Limit returns how many calls may be in flight.
func (f *Flow) Limit() int { return min(f.limiter.Limit(), f.capacity.calls()) }

// Room returns how many items may be claimed at now.
func (f *Flow) Room(now time.Time) Permit {
	_, inFlight := f.Held()
	f.capacity.expire(inFlight, now)
	limit := f.Limit()
	f.isolation.share(min(f.limits.Concurrency/probePart, limit/hangingPart))
	calls := limit - inFlight
	switch at, single := f.backoff.next(); {
	case now.Before(at):
		return Permit{Again: at}
	case single && inFlight > 0:
		return Permit{}
	case single:
		calls = 1
	}
	if f.breaker.isOpen() {
		if at := f.refusedProbeAt(); now.Before(at) {
			return Permit{Again: at}
		}
		calls = 1 - inFlight
	}
	full := calls <= 0
	if full {
		if at := f.extraCallAt(limit, inFlight, now); now.Before(at) {
			return Permit{Again: at}
		}
		calls = 1
	}
	if at := f.turn(calls, limit, now); now.Before(at) {
		return Permit{Again: at}
	}
	if f.rate != nil {
		tokens := f.rate.TokensAt(now)
		if tokens < 1 {
			wait := time.Duration((1 - tokens) / float64(f.rate.Limit()) * float64(time.Second))
			return Permit{Again: now.Add(wait), Rated: true}
		}
		calls = min(calls, int(tokens))
	}
	n := min(calls*f.limits.Batch, MaxClaim, f.fit())
	if batch := f.capacity.batchSize(); batch < f.limits.Batch {
		n = min(n, batch) // the lane would join the items of several calls
	}
	if n == 0 {
		return Permit{}
	}
	permit := f.breaker.allow(n, now)
	if full && permit.Items > 0 {
		return Permit{Items: 1, Probe: true}
	}
	if permit.Items > 0 {
		permit.Ahead = min(f.ahead(limit, now), max(0, f.fit()-permit.Items))
	}
	return permit
}

// These limit Permit.Ahead to the calls that usually end within aheadSpan, since a new item waits behind them.
const (
	aheadSpan = 50 * time.Millisecond
	aheadMost = 256
)

// ahead returns how many calls will most likely end within aheadSpan, if limit are in flight. It is 0 for a provider that
// is slower than that, has a rate, fails, or hasn't responded lately.
func (f *Flow) ahead(limit int, now time.Time) int {
	usual := max(f.limiter.Usual(), f.capacity.latency())
	if usual == 0 || f.rate != nil || f.Troubled(now) || now.Sub(f.Succeeded()) > silent {
		return 0
	}
	rounds := int(aheadSpan / usual)
	return min(rounds*limit, aheadMost)
}

// turnLongest is how long a backlog waits for those of other databases.
const turnLongest = 500 * time.Millisecond

// turn returns when the next claim for so many free slots may begin. Backlogs take turns while the others fill a whole
// limit: at once they would slow each other's calls, which shrinks their limits and so their claims.
func (f *Flow) turn(free, limit int, now time.Time) (at time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.free, f.asked = free, now
	if !f.filled.IsZero() && int(f.shared.calls.Load())-f.calls >= limit {
		at = f.filled.Add(turnLongest)
	}
	return at
}

// These limit a run to the calls that usually take runSpan, so that other lines soon get its slot, and a crash affects
// few items that were never sent.
const (
	runSpan       = 250 * time.Millisecond
	runCallsFirst = 4 // before any call has shown how long it takes
	runCallsMost  = 128
	runTroubled   = 8 // items
)

// Runs returns the limits for the runs of the next claim, if one call takes up to depth items of a run. While calls
// fail, runs are short, since the rest of each goes back after a failure. A probe has none.
func (f *Flow) Runs(depth int, now time.Time) machine.Runs {
	if paused, _ := f.Paused(now); paused != "" {
		return machine.Runs{}
	}
	calls := runCallsFirst
	if usual := f.limiter.Usual(); usual > 0 {
		calls = max(1, int(min(runSpan/usual, runCallsMost)))
	}
	r := machine.Runs{Length: min(calls*depth, MaxClaim), Items: min(MaxClaim, f.fit())}
	if f.Troubled(now) {
		r.Length = min(r.Length, runTroubled)
	}
	if batch := f.capacity.batchSize(); batch < f.limits.Batch {
		r.Items = min(r.Items, batch)
	}
	if f.rate != nil {
		r.Items = int(min(float64(r.Items), max(1, float64(f.rate.Limit())*runSpan.Seconds())*float64(depth)))
	}
	return r
}

// fit returns how many more payloads fit into PayloadBound.
func (f *Flow) fit() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := (PayloadBound - f.bytes) / max(f.size, 1)
	if f.bytes == 0 {
		n = max(n, 1)
	}
	return max(n, 0)
}

// PayloadsLeft returns how many more bytes of payloads fit.
func (f *Flow) PayloadsLeft() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(PayloadBound-f.bytes, 1)
}

// Claimed adds the items of a claim.
func (f *Flow) Claimed(items []machine.Item) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.items += len(items)
	if f.filled = (time.Time{}); len(items) >= min(f.free*f.limits.Batch, MaxClaim) {
		f.filled = f.asked
	}
	bytes, read := 0, 0
	for i := range items {
		if !items[i].Unread {
			bytes, read = bytes+len(items[i].Payload), read+1
		}
	}
	if read > 0 {
		f.bytes += bytes
		f.size = bytes / read
	}
}

// ClaimFailed makes the next claim small, since the last one may have failed because it was too large.
func (f *Flow) ClaimFailed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.size = payloadMost
}

// Done removes items that have their outcomes. Their payloads are no longer needed.
func (f *Flow) Done(items []machine.Item) {
	f.mu.Lock()
	f.items -= len(items)
	for i := range items {
		f.bytes -= len(items[i].Payload)
	}
	f.mu.Unlock()
	f.Free()
}

// Held returns how many claimed items have no outcome yet, and how many calls are in flight.
func (f *Flow) Held() (items, calls int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.items, f.calls
}

// TakeSlot takes a slot for a call.
func (f *Flow) TakeSlot() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sentBefore = f.lastSent
	f.lastSent = f.asked
	if f.calls == 0 && !f.timedOut {
		f.busySince = f.asked
	}
	f.calls++
	f.shared.calls.Add(1)
}

// FreeSlot returns the slot of a call that has ended.
func (f *Flow) FreeSlot() {
	f.mu.Lock()
	f.calls--
	f.shared.calls.Add(-1)
	f.mu.Unlock()
	f.Free()
}

// Token takes a token of the rate limit, and returns when its call may begin.
func (f *Flow) Token(now time.Time) time.Time {
	if f.rate == nil {
		return now
	}
	return now.Add(f.rate.ReserveN(now, 1).DelayFrom(now))
}

// Free signals that there may be room for more.
func (f *Flow) Free() {
	select {
	case f.Freed <- struct{}{}:
	default:
	}
}

// NotSent records that an admitted item of key wasn't sent. probe reports whether it was the breaker's probe.
func (f *Flow) NotSent(key string, probe bool) {
	if probe {
		f.undoProbe()
	}
	f.isolation.cancelProbe(key)
}

// undoProbe records that a probe has taken a slot, but hasn't reached the provider. The next one may pass at once.
func (f *Flow) undoProbe() {
	f.breaker.CancelProbe()
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastSent = f.sentBefore
}

// Resume ends the pause, since the provider has passed a check that needed no item.
func (f *Flow) Resume() {
	f.breaker.Resume()
	f.capacity.restart()
}

// Suspect reports whether an item's key has to wait.
//
// Deprecated: Queue.ChooseProbe chooses probes.
func (f *Flow) Suspect(key, _ string, now time.Time) bool { return f.isolation.waits(key, now) }

// Call is a call that has ended.
type Call struct {
	Key    string // of its items; "" is none
	Domain string // what is likely to fail together with its items: their key, or only the item itself
	Took   time.Duration
	Probe  bool // it was the breaker's probe
	Hung   bool // it was given up
	// Enqueued is when its first item was enqueued, by the relay's clock. If it is zero, a failure uses an attempt
	// even if the provider has taken nothing since.
	Enqueued time.Time
}

// News is what has changed after a call, for the log.
type News struct {
	Cause       *exporter.Outcome // the strongest one
	Isolated    bool              // the key has just been isolated
	Stuck       bool              // the same for an item without a key
	Was, Paused string            // why the lane was paused before, and why it is now; "" if it isn't
}

// Learn adjusts all limits to the outcomes of a call, and the cost of the outcomes to the state of the provider.
func (f *Flow) Learn(c Call, outcomes []exporter.Outcome, now time.Time) News {
	_, inFlight := f.Held()
	n := News{Cause: strongest(outcomes)}
	if n.Cause.Health == exporter.RateLimited && !n.Cause.All {
		f.isolation.pauseKey(c.Key, n.Cause, now)
	}
	ofAll, ofKey := f.attribute(c, n.Cause, now)
	full := f.learnLimits(c, outcomes, ofAll.Health, inFlight, now)
	if full {
		ofKey.Health = exporter.NotCalled
		for i := range outcomes { // after a backoff, the provider would be idle
			outcomes[i].After = cmp.Or(outcomes[i].After, machine.Jitter(FirstPause))
		}
	}
	if full || f.isolation.Holds(c.Key) || !f.blamesItems(c, outcomes) {
		for i := range outcomes {
			waive(&outcomes[i])
		}
	}
	switch {
	case ofKey.Health != exporter.Healthy && f.breaker.isOpen(): // while nothing works, a failure says nothing about its key
		f.isolation.cancelProbe(c.Key)
	case c.Key == "":
		n.Stuck = f.recordItem(c, &ofAll, &ofKey, now)
	default:
		n.Isolated = f.isolation.record(c.Key, &ofKey, f.breaker.Succeeded(), now)
	}
	if c.Probe && n.Cause.Health == exporter.NotCalled && !c.Hung {
		f.undoProbe()
	}
	n.Was = f.breaker.paused()
	f.breaker.record(c.Domain, &ofAll, outcomes, c.Probe, now)
	backsOff := ofAll.Health == exporter.Unreachable && f.backoff.pausesLane(f.limits.Timeout, now)
	if backsOff || n.Stuck && f.unexplained(isolateAfter) >= quietThreshold {
		f.breaker.openNow(now)
	}
	n.Paused = f.breaker.paused()
	if n.Was != "" && n.Paused == "" {
		if n.Was == Unreachable {
			f.limiter.restart(inFlight)
		}
		if n.Was == Unreachable && c.Probe {
			f.capacity.restart()
		}
		f.isolation.probeNow(now)
		f.Free()
	}
	return n
}

// learnLimits adjusts the number and the size of calls. health is what the outcomes say about the provider. full
// reports that the provider had no room for the call, which says nothing about its items.
func (f *Flow) learnLimits(c Call, outcomes []exporter.Outcome, health exporter.Health, inFlight int, now time.Time) (full bool) {
	o := strongest(outcomes)
	items := len(outcomes)
	limit := f.Limit()
	switch {
	case health == exporter.Healthy && slices.ContainsFunc(outcomes, isHealthy):
		f.capacity.responded(c.Took, items, inFlight, now)
		f.backoff.responded(f.capacity.isQuick())
	case health == exporter.Unreachable && f.capacity.ranOutOfTime(o, c.Took, now):
		f.capacity.timedOut(items, inFlight, limit)
		f.backOff(c, outcomes, now)
	case health == exporter.RateLimited, health == exporter.Unreachable && o.Code == codeUnavailable:
		full = f.capacity.refused(health, c.Took, inFlight, limit, now)
	}
	f.limiter.record(health, c.Took, inFlight, now)

	f.mu.Lock()
	defer f.mu.Unlock()
	f.timedOut = c.Hung || c.Took >= f.limits.Timeout*9/10
	return full
}

func isHealthy(o exporter.Outcome) bool { return o.Health == exporter.Healthy }

// attribute splits an outcome into what it says about the provider, and what about the item's key.
func (f *Flow) attribute(c Call, o *exporter.Outcome, now time.Time) (ofAll, ofKey exporter.Outcome) {
	ofAll, ofKey = *o, *o
	switch {
	case c.Hung, f.isolation.concernsKey(c.Key, o, f.breaker.Succeeded(), now):
		ofAll.Health, ofKey.Health = exporter.NotCalled, exporter.Unreachable
	case o.Health == exporter.Busy:
		ofAll.Health, ofKey.Health = exporter.Healthy, exporter.Unreachable
	}
	return ofAll, ofKey
}

// strongest returns the outcome that says most about the provider: a failure or refusal, then a success, then a blocked
// item.
func strongest(outcomes []exporter.Outcome) *exporter.Outcome {
	telling := &outcomes[0]
	for i := range outcomes {
		switch outcomes[i].Health {
		case exporter.NotCalled:
		case exporter.Blocked: // only this item; if another one got through, the provider works
			if telling.Health == exporter.NotCalled {
				telling = &outcomes[i]
			}
		case exporter.Healthy, exporter.Busy:
			if telling.Health == exporter.NotCalled || telling.Health == exporter.Blocked {
				telling = &outcomes[i]
			}
		default:
			telling = &outcomes[i]
		}
	}
	return telling
}

// Isolated returns for how many keys, or items without one, the provider fails at now, and up to most of those for which
// it has failed longest. An open breaker lets too few calls pass to isolate many keys. Those count then that failed while
// other keys worked.
func (f *Flow) Isolated(most int, now time.Time) (n int, longest []Isolated) {
	if !f.isOpen() {
		return f.isolation.Isolated(most, now)
	}
	return f.failingSince(f.Succeeded().Add(-failureWindow), most, now)
}
