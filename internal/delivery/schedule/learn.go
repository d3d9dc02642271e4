package schedule

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// This file decides what a call that has ended says about the destination, and what about its items. The table in
// README.md has the same rules in words.

// These are the codes of responses that say more than their Health does.
const (
	codeForbidden      = "http_403" // how a firewall refuses one body
	codeTooMany        = "http_429" // how a receiver limits one tenant, or all
	codeBadGateway     = "http_502" // how a proxy says that the server is down
	codeUnavailable    = "http_503" // how a server refuses a call for which it has no room
	codeGatewayTimeout = "http_504" // how a proxy says that it has left a call in the server's queue
)

// freeBackoffs is how many steps of the backoff an item takes without using attempts. It may be an outage, after which the
// item should leave within a minute.
const freeBackoffs = 4

// lockedOutAfter is how long other items have to get through, before the repeated refusal of one item counts as the lane's.
const lockedOutAfter = time.Minute

// A key may be busy collisionsMost times in a row before that counts as a failure. Its item waits for at least shortestCall.
const (
	collisionsMost = 20
	shortestCall   = 10 * time.Millisecond
)

// Call is a call that has ended.
type Call struct {
	Key    string // of its items; "" is none
	Domain string // what is likely to fail together with its items: their key, or only the item itself
	Took   time.Duration
	Probe  bool // it was the lane's probe
	Hung   bool // it was ended early
	// Follows is what Flow.LatestRefusal returned when the call began.
	Follows *refusal
	// Enqueued is when its first item was enqueued. If it is zero, a failure uses an attempt even if the destination has
	// taken nothing else.
	Enqueued time.Time
}

// News is what a call has shown.
type News struct {
	Cause       *exporter.Outcome // the strongest one
	Isolated    bool              // the key has just been held
	Stuck       bool              // an item has just been listed as failing
	Was, Paused string            // why the lane was paused before, and why it is now; "" if it isn't
	Overloaded  bool              // the call has failed because the lane made too many
	Unclear     bool              // nothing else has failed or worked, so it may be an outage, and no attempt was used
	Backoff     int               // the step of the backoff for which an item waits that has used no attempt; 0 is the usual
}

// ended is a Call, with all that judging it needs.
type ended struct {
	Call
	items      []machine.Item // nil if a failure is the key's
	outcomes   []exporter.Outcome
	cause      *exporter.Outcome
	began, now time.Time
	inFlight   int // calls, with this one
}

func (e *ended) subject(i int) subject {
	if e.items == nil {
		return subject{key: cmp.Or(e.Key, e.Domain)}
	}
	return subject{item: e.items[i].ID}
}

// Learn is LearnItems for a key that fails as a whole, as a billing provider's customer does.
func (f *Flow) Learn(c Call, outcomes []exporter.Outcome, now time.Time) News {
	return f.LearnItems(c, nil, outcomes, now)
}

// LearnItems adjusts the limit and the lane's state to the outcomes of a call, and sets their costs and delays. Call it
// before FreeSlot.
func (f *Flow) LearnItems(c Call, items []machine.Item, outcomes []exporter.Outcome, now time.Time) News {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := strongest(outcomes)
	e := &ended{Call: c, items: items, outcomes: outcomes, cause: &outcomes[i], began: now.Add(-c.Took), now: now}
	e.inFlight = f.calls
	if f.limit.used(f.calls) {
		f.limit.usedAt = now
	}
	n := News{Cause: e.cause, Was: f.gate.paused(now)}
	if f.gate.wait.length > 0 { // nothing has succeeded since a wait
		n.Was = cmp.Or(n.Was, RateLimited)
	}
	f.watchNextCalls(e)
	switch health := e.cause.Health; {
	case c.Hung:
		f.remember(e, f.recordOf(e, i), &n)
	case health == exporter.Healthy || health == exporter.Busy:
		f.worked(e)
		if health == exporter.Busy && !f.collided(e, i) {
			f.remember(e, f.recordOf(e, i), &n)
		}
	case health != exporter.NotCalled:
		f.failed(e, i, &n)
	case c.Probe:
		f.gate.probeAt = time.Time{}
	}
	for i := range outcomes {
		if isHealthy(outcomes[i]) {
			delete(f.failures.records, e.subject(i))
		}
	}
	delete(f.failures.trials, c.Key)
	f.now = now
	f.lastEnded = now
	n.Paused = f.gate.paused(now)
	return n
}

// worked learns from a call that the destination has dealt with.
func (f *Flow) worked(e *ended) {
	f.partyWorked(e)
	f.startSending(e.now)
	if slices.ContainsFunc(e.outcomes, isHealthy) {
		f.limit.responded(e)
	}
	f.succeeded = e.now
	f.workedFrom = latest(f.workedFrom, e.began)
}

// collided reports whether a busy key has probably only met somebody else's call, as the application's for the same customer.
// That is no failure, and the item is due again when that call has ended.
func (f *Flow) collided(e *ended, i int) bool {
	if e.items != nil || e.Key == "" {
		return false
	}
	r := f.recordOf(e, i)
	if r.collisions++; r.collisions > collisionsMost || r.Failures > 0 {
		return false
	}
	r.failedAt = e.now
	e.cause.After = cmp.Or(e.cause.After, f.jitter(max(cmp.Or(f.limit.usual, ProbeEvery), shortestCall)))
	return true
}

// timedOut reports whether a call has failed for lack of time, so that the destination may still be working on it.
func (f *Flow) timedOut(e *ended) bool {
	late := e.Took >= f.limits.Timeout*9/10 || e.cause.Code == codeGatewayTimeout && e.Took >= lately
	return late && e.cause.Cost != machine.Unsent
}

// failed learns from a call that has failed, most clearly for its item i.
func (f *Flow) failed(e *ended, i int, n *News) {
	o := e.cause
	r := f.recordOf(e, i)
	if mayRefuseItem(o) && r.failedAt.IsZero() && e.items != nil && !e.items[i].Untried {
		// Another relay has sent it first. A first refusal uses no attempt, so the item doesn't show what that one saw.
		r.firstSent = cmp.Or(e.Enqueued, r.firstSent)
	}
	// The one question: has the destination taken another call since this item or key was first sent?
	r.own = f.workedFrom.After(r.firstSent)
	charged := e.items != nil && e.items[i].Attempts > 1 // some relay has found it at fault before
	if f.timedOut(e) {
		r.own = f.limit.passed(r.firstSent) || charged && len(e.items) == 1
	}
	if o.Health == exporter.RateLimited {
		n.Overloaded = f.rateLimited(e, r)
		if n.Overloaded && e.items == nil {
			return
		}
	} else {
		n.Overloaded = f.overload(e, r)
		lockedOut := f.lockedOut(e, r, r.own || charged) // before charge changes the cost
		f.charge(e, r, n)
		f.suspectOutage(e, r.own || charged, lockedOut)
		f.lastFailed = e.now
	}
	f.remember(e, r, n)
}

// overload shrinks the limit if too many calls may have caused a failure, and reports whether that excuses it.
func (f *Flow) overload(e *ended, r *record) bool {
	loaded := f.limit.loaded(e.inFlight)
	if f.timedOut(e) && len(e.outcomes) > 1 {
		f.limit.batch = min(f.limit.batch, len(e.outcomes)/2)
	}
	if f.timedOut(e) && !r.own && loaded {
		f.limit.slowest = 0
		f.limit.deadline = min(e.Took, f.limits.Timeout)
		f.limit.decrease(afterDelay, e)
		f.jammedAt = e.now
		if f.limit.small() { // the call is probably still in its queue
			f.gate.probeAt = e.now.Add(e.Took / 2)
		}
		return e.inFlight > 1
	}
	if !f.mayBeFull(e) {
		return false
	}
	loaded = loaded || e.inFlight > 1
	if loaded && f.lastFailed.After(f.succeeded) && !f.next.pass() { // one refusal may be chance
		f.limit.refused(e)
		f.limit.seemedFull = true
		f.gate.probeAt = e.now.Add(ProbeEvery)
	}
	full := loaded && f.limits.Concurrency > 1 && (r.Failures < isolateAfter || f.limit.decreasedAt.After(r.failedAt))
	if full {
		e.cause.After = cmp.Or(e.cause.After, f.jitter(FirstPause))
	}
	return full
}

// charge decides whether a failure uses an attempt.
func (f *Flow) charge(e *ended, r *record, n *News) {
	othersWork := f.workedFrom.After(r.failedAt)
	if r.failedAt.IsZero() {
		othersWork = e.began.Sub(f.succeeded) < lately
	}
	if f.timedOut(e) {
		othersWork = r.own && f.workedFrom.After(latest(r.firstSent, r.failedAt))
	}
	othersWork = othersWork || e.Enqueued.IsZero() || slices.ContainsFunc(e.outcomes, isHealthy)
	if e.cause.Health == exporter.Unauthorized {
		// Credentials end from one moment to the next, so only a success after an earlier refusal speaks for them.
		othersWork = !r.failedAt.IsZero() && f.workedFrom.After(r.failedAt)
	}
	probes := f.gate.reason != ""
	excused := n.Overloaded || r.held || e.began.Before(f.gate.changedAt) || f.gate.failsForAll(e.cause.Health)
	if othersWork && !probes && !excused {
		for i := range e.outcomes {
			if mayRefuseItem(&e.outcomes[i]) {
				e.outcomes[i].Cost = machine.Counted
			}
		}
		return
	}
	blamesLane := e.cause.Code == codeBadGateway || e.cause.Code == codeUnavailable || e.cause.Health == exporter.Unauthorized
	n.Unclear = !excused && !blamesLane && e.cause.Kind == exporter.Retry && e.cause.Cost == machine.Counted && f.failsAlone(r)
	holdsKey := e.items == nil && e.Key != "" && r.Failures+1 == isolateAfter // its trials will set the pace
	switch late := f.timedOut(e) && f.limit.small(); {
	case probes: // the probes set the pace
	case late && r.own:
		n.Backoff = r.Failures + 1
	case late, r.own && !excused && !holdsKey:
		n.Backoff = min(r.Failures+1, freeBackoffs)
	}
	for i := range e.outcomes {
		o := &e.outcomes[i]
		failed := o == e.cause || o.Health == exporter.Unreachable || o.Health == exporter.Blocked
		if failed && o.Kind == exporter.Retry && o.Cost == machine.Counted {
			o.Cost = machine.Waived
		}
	}
}

// mayRefuseItem reports whether a refusal may concern the item rather than the lane's credentials, since the destination
// may have read the item. A receiver may answer 401 or 410 for one tenant.
func mayRefuseItem(o *exporter.Outcome) bool {
	return o.Health == exporter.Unauthorized && o.Cost == machine.Waived
}

// lockedOut reports whether a refusal shows that the destination takes nothing from the lane, however few items it has.
func (f *Flow) lockedOut(e *ended, r *record, own bool) bool {
	switch {
	case e.cause.Health != exporter.Unauthorized, own && len(e.items) <= 1:
		return false
	case !mayRefuseItem(e.cause):
		return true
	case e.cause.Code == codeForbidden: // too common for one body to call a person: it takes an outage
		return false
	}
	return r.failedAt.After(f.succeeded) && e.now.Sub(f.succeeded) >= lockedOutAfter
}

// suspectOutage counts a failure towards an outage, and lets the lane probe once it looks like one.
func (f *Flow) suspectOutage(e *ended, own, lockedOut bool) {
	reason := Unreachable
	if e.cause.Health == exporter.Unauthorized {
		reason = Unauthorized
	}
	// An item that fails by itself has its backoff. Customers count all the same: each call may begin an item's horizon.
	if !own || len(e.items) != 1 {
		f.gate.count(e.Domain)
	}
	outage := f.gate.failsForAll(e.cause.Health) && e.now.Sub(f.succeeded) >= max(lately, 2*f.limit.usual)
	if !outage && !lockedOut && f.gate.reason == "" {
		return
	}
	f.startProbing(reason, e.now)
	longest := longestProbeGap
	if f.limit.small() { // it may still be working on the calls that have timed out
		longest = max(longest, 2*e.Took)
	}
	f.gate.probeAt = e.now.Add(f.jitter(f.gate.probeGap(longest, e.now)))
}

func (f *Flow) recordOf(e *ended, i int) *record {
	name := e.Domain
	if i > 0 && e.items != nil {
		name = e.items[i].Identifier()
	}
	return f.failures.of(e.subject(i), name, e.began, e.now)
}

// remember adds a failure to its record, and holds a key that keeps failing.
func (f *Flow) remember(e *ended, r *record, n *News) {
	if f.gate.reason == "" { // while nothing works, a failure says nothing about its subject
		r.Failures++
		_, trial := f.failures.trials[e.Key]
		switch {
		case e.items != nil || e.Key == "":
			n.Stuck = r.Failures == isolateAfter
		case trial || r.Failures == isolateAfter:
			n.Isolated = !r.held
			f.hold(r, e.now)
		}
	}
	r.failedAt = e.now
	r.Code = e.cause.Code
	r.Detail = sanitize.Detail(e.cause.Detail)
}

func isHealthy(o exporter.Outcome) bool { return o.Health == exporter.Healthy }

// strongest returns the index of the first outcome among those that say most about the destination.
func strongest(outcomes []exporter.Outcome) (index int) {
	// A blocked item is weak: if another one got through, the destination works.
	weakestFirst := []exporter.Health{
		exporter.NotCalled, exporter.Blocked, exporter.Healthy, exporter.Busy,
		exporter.Unreachable, exporter.RateLimited, exporter.Unauthorized,
	}
	for i := range outcomes {
		if slices.Index(weakestFirst, outcomes[i].Health) > slices.Index(weakestFirst, outcomes[index].Health) {
			index = i
		}
	}
	return index
}
