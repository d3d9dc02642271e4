package schedule

import (
	"cmp"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// These are the limits of what a lane holds in memory.
const (
	MaxClaim     = 1000     // items of one claim
	PayloadBound = 32 << 20 // bytes of payloads, from the claim to the outcome
	payloadMost  = 1 << 20  // bytes of one payload, as in the schema
)

const (
	// lately is how long a response shows what the destination does now.
	lately = time.Second
	// troubledFor is how long after a failure Troubled reports it.
	troubledFor = 10 * time.Second
)

// Flow decides how many items may go to the destination, and whose items wait. It learns from every call, and is safe for
// concurrent use.
//
// A claim asks for as many items as fit if their payloads are as large as the last ones. If they are larger, those that
// don't fit go back unsent.
//
// Invariant: bytes <= PayloadBound, unless a single payload is larger.
type Flow struct {
	Freed chan struct{} // has a token if there may be room for more

	limits exporter.Limits
	rate   *rate.Limiter // of calls; nil: no bound
	shared *Rate
	jitter func(time.Duration) time.Duration

	mu       sync.Mutex // guards all below
	limit    limit
	gate     gate
	failures failures
	next     nextCalls
	flights  []*flight // oldest first

	items int // claimed, without an outcome yet
	bytes int // of their payloads
	size  int // average payload of the last claim
	calls int // in flight

	now        time.Time // the latest time that it was told
	free       int       // slots at the latest Advance
	filled     time.Time // when the latest claim filled them all, so the lane has a backlog; otherwise zero
	lastSent   time.Time // when a call last began
	lastEnded  time.Time
	lastFailed time.Time
	jammedAt   time.Time // when a timeout last counted as an overload
	succeeded  time.Time // when a call last succeeded
	workedFrom time.Time // when the newest call began that has succeeded

	heldUntil     time.Time // no party's pause lasts longer
	relentedAt    time.Time // when the destination last took an item that had got 429
	unrefused     int       // successes of parties that weren't asked for fewer calls
	refusedInARow int       // pauses of parties that have begun since the latest of those
}

// NewSharedFlow returns the flow of a lane whose exporter has these limits. Other flows may use the same rate, which
// takes the place of limits.Rate.
func NewSharedFlow(limits exporter.Limits, shared *Rate) *Flow {
	shared = cmp.Or(shared, &Rate{})
	f := &Flow{
		Freed:    make(chan struct{}, 1),
		limits:   limits,
		rate:     shared.tokens,
		shared:   shared,
		jitter:   machine.Jitter,
		limit:    limit{Limits: limits, batch: limits.Batch},
		gate:     gate{failed: map[string]struct{}{}},
		failures: failures{records: map[subject]*record{}, trials: map[string]struct{}{}},
	}
	f.limit.restart(0)
	return f
}

// Stretch lets the calls in flight exceed Limits.Concurrency, as far as the rate needs it. Call it before the first call.
func (f *Flow) Stretch() { f.limit.stretchTo = f.rate }

// Limit returns how many calls may be in flight.
func (f *Flow) Limit() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return int(f.limit.calls)
}

// Usual returns how long a response usually takes, or 0 before the first.
func (f *Flow) Usual() time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.limit.usual
}

// Succeeded returns when the destination last worked.
func (f *Flow) Succeeded() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.succeeded
}

// Troubled reports whether the lane probes, or a call has failed lately. Then it matters which item goes next.
func (f *Flow) Troubled(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.troubled(now)
}

func (f *Flow) troubled(now time.Time) bool {
	return f.gate.reason != "" || now.Sub(f.lastFailed) < troubledFor
}

// OldestConnection returns when a call's connection may have been opened at the earliest, or zero for any time. After a
// failure, older ones may lead to where the destination no longer is.
//
// While nothing gets through, each call gets a new connection. While others succeed, the failures are more likely their
// items', and replace the connections only once in troubledFor.
func (f *Flow) OldestConnection(now time.Time) time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	failing := f.lastFailed.After(f.succeeded) || f.gate.wait.length > 0
	switch {
	case f.gate.reason != "", failing && now.Sub(f.succeeded) >= lately:
		return f.lastEnded
	case f.troubled(now):
		return f.lastFailed.Add(-troubledFor)
	}
	return time.Time{}
}

// PrefersNewest reports whether a few items may be all that has slowed the lane down. Those enqueued next to them are
// likely to fail too, so the next claim should take the newest items.
func (f *Flow) PrefersNewest(now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.limit.small() && (f.gate.wait.length > 0 || now.Sub(f.jammedAt) < f.limits.Timeout)
}

// Advance does what depends on time alone: an idle lane's limit begins anew, and a full lane ends the calls that hang at a
// billing provider. Call it before Room.
func (f *Flow) Advance(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.limit.used(f.calls) && f.calls > 0 || f.troubled(now) || f.gate.wait.length > 0 {
		f.limit.usedAt = now
	} else if now.Sub(f.limit.usedAt) > max(lately, f.limit.usual) {
		f.limit.restart(f.calls)
	}
	f.now = now
	f.free = int(f.limit.calls) - f.calls
	if f.free <= 0 {
		f.endHanging(now)
	}
}

// Permit says how many items may be claimed.
type Permit struct {
	Items int
	Ahead int       // further items for which slots will most likely be free in a moment
	Probe bool      // the one item is a probe of a paused lane
	Again time.Time // when to ask again if nothing is claimed; zero: when something has changed
	Rated bool      // the lane's own rate limit allows none
}

// Room returns how many items may be claimed at now. It changes nothing.
func (f *Flow) Room(now time.Time) Permit {
	f.mu.Lock()
	defer f.mu.Unlock()
	state, single := f.gate.claims(now)
	calls := int(f.limit.calls) - f.calls
	notBefore := latest(f.turnAt(), f.gate.probeAt)
	if single {
		notBefore = latest(notBefore, f.lastSent.Add(ProbeEvery))
	}
	switch {
	case state == waiting:
		notBefore = earliest(f.gate.wait.until, f.gate.othersAt)
	case state == probing && f.limit.small():
		calls = 1 - f.calls
	case state == probing:
		calls = max(calls, f.limits.Concurrency-f.calls)
		if f.calls > 0 {
			notBefore = latest(notBefore, f.lastSent.Add(f.gate.probeGap(longestProbeGap, f.lastSent)))
		}
	}
	if now.Before(notBefore) {
		return Permit{Again: notBefore}
	}
	if calls <= 0 && f.limit.small() {
		return Permit{}
	}
	if calls <= 0 {
		return Permit{Again: now.Add(ProbeEvery / 2)} // Advance may find a call that hangs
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
	if f.limit.batch < f.limits.Batch {
		n = min(n, f.limit.batch) // the lane would join the items of several calls
	}
	if single && n > 0 {
		return Permit{Items: 1, Probe: state == probing, Again: f.gate.wait.until}
	}
	if state == probing && n > 0 {
		return Permit{Items: 1, Probe: true}
	}
	return Permit{Items: n, Ahead: min(f.ahead(now), f.fit()-n)}
}

// These limit Permit.Ahead to the calls that usually end within aheadSpan, since a new item waits behind them.
const (
	aheadSpan = 50 * time.Millisecond
	aheadMost = 256
)

// ahead returns how many calls will most likely end within aheadSpan. It is 0 for a destination that is slower than that,
// has a rate, fails, or hasn't responded lately. mu must be held.
func (f *Flow) ahead(now time.Time) int {
	if f.limit.usual == 0 || f.rate != nil || f.troubled(now) || now.Sub(f.succeeded) > lately {
		return 0
	}
	rounds := int(aheadSpan / f.limit.usual)
	return min(rounds*int(f.limit.calls), aheadMost)
}

// turnLongest is how long a backlog waits for those of other databases.
const turnLongest = 500 * time.Millisecond

// turnAt returns when the next claim may begin. Backlogs take turns while the others fill a whole limit: at once they would
// slow each other's calls. mu must be held.
func (f *Flow) turnAt() (at time.Time) {
	if !f.filled.IsZero() && int(f.shared.calls.Load())-f.calls >= int(f.limit.calls) {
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
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.gate.state(now) != sending {
		return machine.Runs{}
	}
	calls := runCallsFirst
	if usual := f.limit.usual; usual > 0 {
		calls = max(1, int(min(runSpan/usual, runCallsMost)))
	}
	r := machine.Runs{Length: min(calls*depth, MaxClaim), Items: min(MaxClaim, f.fit())}
	if f.troubled(now) {
		r.Length = min(r.Length, runTroubled)
	}
	if batch := f.limit.batch; batch < f.limits.Batch {
		r.Items = min(r.Items, batch)
	}
	if f.rate != nil {
		r.Items = int(min(float64(r.Items), max(1, float64(f.rate.Limit())*runSpan.Seconds())*float64(depth)))
	}
	return r
}

// fit returns how many more payloads fit into PayloadBound. mu must be held.
func (f *Flow) fit() int {
	n := (PayloadBound - f.bytes) / max(f.size, 1)
	if f.bytes == 0 {
		n = max(n, 1)
	}
	return max(n, 0)
}

// Fit returns how many more payloads fit, if they are as large as the last ones.
func (f *Flow) Fit() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.fit()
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
		f.filled = f.now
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
	f.lastSent = f.now
	if f.gate.reason != "" {
		f.gate.probeAt = f.now.Add(f.jitter(ProbeEvery))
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
func (f *Flow) Token(now time.Time) time.Time { return f.shared.Take(now) }

// Free signals that there may be room for more.
func (f *Flow) Free() {
	select {
	case f.Freed <- struct{}{}:
	default:
	}
}

func earliest(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

func latest(a, b time.Time) time.Time {
	if a.Before(b) {
		return b
	}
	return a
}
