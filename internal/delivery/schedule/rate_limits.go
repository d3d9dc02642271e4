package schedule

import (
	"time"

	"github.com/weir-relay/weir/internal/delivery/due/queue"
)

// A destination that asks for fewer calls rarely says whose. THE PARTY THAT WAS REFUSED WAITS AS LONG AS IT WAS ASKED TO,
// AND THE OTHERS ONLY WHILE THEY ARE REFUSED TOO. A party is a webhook's tenant, and otherwise an item's key, such as a
// billing provider's customer.

// pause is a time without calls, for which the destination has asked.
type pause struct {
	until   time.Time
	length  time.Duration // before jitter; 0 after a success
	binding bool          // it goes on even if a call in flight succeeds
}

func (p *pause) lasts(now time.Time) bool { return now.Before(p.until) }

// end ends the pause after a success, unless it is binding.
func (p *pause) end(now time.Time) {
	if !p.binding || !p.lasts(now) {
		*p = pause{}
	}
}

// extend begins a pause after a refusal, and reports whether it did. If the refusal names no time, each pause is twice as
// long as the last, up to longest, or FirstPause if that is more. Like all in this file, it needs mu.
func (f *Flow) extend(p *pause, e *ended, longest time.Duration) bool {
	asked := e.cause.Pause
	switch {
	case p.lasts(e.now) && asked <= p.length: // the calls in flight all say the same
		return false
	case asked == 0:
		p.length = max(ProbeEvery, min(2*p.length, max(longest, FirstPause)))
	default:
		p.length = asked
	}
	p.until = e.now.Add(f.jitter(p.length))
	p.binding = asked > 0 && f.limit.small()
	return true
}

// rateLimit is what a relay knows of a party for which the destination has asked for fewer calls.
type rateLimit struct {
	pause
	refused bool // ever
	alone   bool // its latest refusal concerned no other party

	taken      int // its calls that were accepted since that refusal
	othersThen int // Flow.unrefused at that refusal
}

// partyOf returns the name of a call's party, or "" if it has none.
func (f *Flow) partyOf(e *ended) string {
	if f.limit.small() && len(e.items) == 1 {
		return queue.Unkeyed(e.items[0].TenantKey)
	}
	return e.Key
}

// refusedParty returns the rate limit of a refused call's party, or nil if the destination means all parties.
func (f *Flow) refusedParty(e *ended) *rateLimit {
	name := f.partyOf(e)
	if name == "" || e.cause.All && !f.limit.small() { // no response of a webhook says whom it means
		return nil
	}
	r := f.failures.of(subject{key: name}, name, e.began, e.now)
	r.Code = e.cause.Code
	party := &r.asked
	if !party.lasts(e.now) {
		// A party that makes most of the calls may be what overloads the destination, so the limit has to fall.
		othersGoOn := party.refused && f.unrefused-party.othersThen > party.taken
		f.refusedInARow++
		party.alone = othersGoOn && f.refusedInARow < outageAfter
	}
	party.refused = true
	party.taken = 0
	party.othersThen = f.unrefused
	return party
}

// rateLimited learns from a refusal that asks for fewer calls, and reports whether the lane has made too many. Otherwise
// the failure is that of its key.
func (f *Flow) rateLimited(e *ended, r *record) bool {
	o := e.cause
	if !o.All && e.Key != "" && o.Pause == 0 && e.now.Sub(f.succeeded) < lately {
		return false
	}
	longest := o.After
	chance := false
	if f.limit.small() && o.Pause == 0 && e.items != nil { // it may concern only this item
		// A receiver that takes what it has refused before limits the load. Then any item may be unlucky many times in
		// a row, and a long wait would leave the receiver idle, with the item's whole line.
		if f.relentedAt.After(r.failedAt) {
			r.pause = 0
		}
		r.pause = min(max(2*r.pause, FirstPause), o.After)
		o.After = f.jitter(r.pause)
		if r.own && r.Failures > 0 {
			return true
		}
		if !e.items[0].Untried { // a retry lengthens its own wait, and not the lane's
			longest = 0
		}
		chance = f.gate.wait.length == 0 && f.limit.slowStart
	}
	party := f.refusedParty(e)
	if party != nil && party.alone {
		f.holdParty(party, e, longest)
		return f.limit.small()
	}
	if f.gate.state(e.now) != waiting && !chance {
		f.limit.refused(e)
	}
	began := f.startWaiting(e, longest, party == nil)
	if party != nil {
		if began {
			party.pause = f.gate.wait
		}
		f.holdParty(party, e, longest)
	}
	return true
}

func (f *Flow) holdParty(party *rateLimit, e *ended, longest time.Duration) {
	f.extend(&party.pause, e, longest)
	f.heldUntil = latest(f.heldUntil, party.until)
}

// startWaiting pauses the lane after a refusal, and reports whether a new wait has begun. Unless the refusal is for all,
// other parties may soon try single calls. Each of those that is refused doubles the time until the next.
func (f *Flow) startWaiting(e *ended, longest time.Duration, forAll bool) bool {
	g := &f.gate
	if !g.wait.lasts(e.now) {
		g.othersAt = time.Time{}
	} else if !e.began.Before(g.othersAt) {
		g.othersGap = min(2*g.othersGap, longestPause)
	}
	g.othersGap = max(g.othersGap, ProbeEvery)
	began := f.extend(&g.wait, e, longest)
	next := e.now.Add(g.othersGap)
	switch {
	case forAll && began:
		next = g.wait.until
	case forAll:
		next = latest(next, e.now.Add(e.cause.Pause))
	}
	g.othersAt = latest(g.othersAt, next)
	return began
}

// partyWorked learns from a call that the destination has dealt with.
func (f *Flow) partyWorked(e *ended) {
	if !e.began.Before(f.gate.othersAt) { // the wait isn't for all
		f.gate.wait.binding = false
	}
	if own := f.failures.records[e.subject(0)]; own != nil && own.Code == codeTooMany {
		f.relentedAt = e.now
	}
	r := f.failures.records[subject{key: f.partyOf(e)}]
	if r == nil || !r.asked.refused {
		f.unrefused++
		f.refusedInARow = 0
		return
	}
	r.asked.taken++
	r.asked.end(e.now)
}

// HeldUntil returns until when some party's items may have to wait, since the destination has asked for that. Before then,
// a claim must choose by Allowance.
func (f *Flow) HeldUntil() time.Time {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.heldUntil
}

// Asked returns how much longer the destination wants nothing for an item's key, or for its tenant.
func (f *Flow) Asked(key, tenant string, now time.Time) time.Duration {
	if !now.Before(f.HeldUntil()) {
		return 0
	}
	if f.limit.small() {
		key = queue.Unkeyed(tenant)
	}
	return max(0, f.known(subject{key: key}).asked.until.Sub(now))
}
