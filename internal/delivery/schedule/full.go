package schedule

import (
	"time"

	"github.com/weir-relay/weir/exporter"
)

// A 503 may come from a receiver that is full, or from a proxy with a dead backend. Fewer calls help only the first. THE
// NEXT CALL TELLS THEM APART: a full receiver refuses it too, unless an earlier call has ended and made room.

// passingShare is the share of such next calls above which a receiver that takes them isn't full. A full one takes a few,
// since other relays' calls end too. Behind a proxy with two backends only half of them pass, so the limit falls.
const passingShare = 0.5

// refusal is a 503, and the time after it in which no call has made room.
type refusal struct {
	took  time.Duration // about a round trip
	until time.Time     // when the next call succeeded; zero if none has
}

// nextCalls follows the calls that begin in such a time.
type nextCalls struct {
	after  *refusal // what a call follows that begins now; nil after a success
	seen   int      // at most recent
	passed float64  // the moving share of those that were accepted
}

// pass reports whether the receiver's refusals seem to have nothing to do with the number of calls.
func (n *nextCalls) pass() bool { return n.passed > passingShare }

// LatestRefusal returns Call.Follows for a call that begins now.
func (f *Flow) LatestRefusal() *refusal {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.next.after
}

// watchNextCalls learns from any call that has ended. mu must be held.
func (f *Flow) watchNextCalls(e *ended) {
	n := &f.next
	passed := 0.0
	switch {
	case e.cause.Health == exporter.Healthy:
		passed = 1
		if n.after != nil {
			n.after.until = e.now
			n.after = nil
		}
	case !f.mayBeFull(e):
		return
	case n.after == nil && !f.succeeded.After(e.began):
		n.after = &refusal{took: e.Took}
	}
	r := e.Follows
	if r == nil || !r.until.IsZero() && r.until.Sub(e.began) < r.took*3/2 { // that response may have been on its way
		return
	}
	n.seen = min(n.seen+1, recent)
	n.passed += (passed - n.passed) / float64(n.seen)
	if n.pass() && f.limit.seemedFull { // it was lowered for nothing
		f.limit.seemedFull = false
		f.limit.slowStart = true
	}
}

// mayBeFull reports whether a call has ended as it does at a small destination that has no room for it.
func (f *Flow) mayBeFull(e *ended) bool {
	return f.limit.small() && e.cause.Code == codeUnavailable && e.cause.Health == exporter.Unreachable && f.gate.reason == ""
}
