package admin

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/failover"
)

// passOverAwaitingSums leaves the items that wait for the provider's sums out of the lane's backlog, as long as that wait
// ends by itself. The problem old.awaiting_sums tells of them, and the lane is judged by its other items.
func (l *Lane) passOverAwaitingSums(now time.Time) {
	cannotRead := func(r LaneRelay) bool { return !r.Silent && deref(r.Report).OldItems != "" }
	switch {
	case !l.AwaitsSums || l.Since == nil || now.Sub(*l.Since) >= failover.SumsTake:
	case !l.progress().alive || l.PausedBy != nil || slices.ContainsFunc(l.Relays, cannotRead):
	default:
		l.judgeByNext()
	}
}

// passOverHeld does the same for held usage, if it would hide another item that is late.
func (l *Lane) passOverHeld(now time.Time) {
	if l.Doubled && l.Next.Since != nil && now.Sub(*l.Next.Since) > behindAfter {
		l.judgeByNext()
	}
}

func (l *Lane) judgeByNext() {
	l.First = l.Next.First
	l.Since = l.Next.Since
	l.Source = l.Next.Source
	l.Closes = l.Next.Closes
	l.AwaitsSums = false
	l.Doubled = false
	l.Streamed = false
}
