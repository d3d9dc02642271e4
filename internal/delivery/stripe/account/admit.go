package account

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
)

// Stale is the age at which evidence against an item is refreshed.
const Stale = time.Minute

// Stripe allots few reads, so evidence in favour of an event is refreshed out of a small reserve.
const (
	spareReads = 6
	spareEvery = 45 * time.Minute // one more: 960 in 30 days
	sharedFor  = time.Second      // how long a failed inspection stands for all events
)

// Admit returns why the event must not be sent, or nil. If halts is true, the problem is the account's: the lane should
// wait, not quarantine a backlog of items that aren't at fault. Admit refreshes stale evidence first. If that fails and
// the event can't be sent without it, Admit returns the error too.
func (a *Account) Admit(ctx context.Context, ev *payload.Event) (p *payload.Problem, halts bool, err error) {
	p, _ = a.check(ev)
	if p != nil && p.Code == IgnoresValues {
		if err := a.consultHistories(ctx, ev.Meter); err != nil {
			return p, false, err
		}
		p, _ = a.check(ev)
	}
	if p != nil || needsFormula(ev) {
		err = a.refresh(ctx, ev)
	}
	if p, halts = a.check(ev); p == nil {
		return nil, false, nil
	}
	return p, halts, err
}

// Recheck says that somebody may just have fixed the event's meter. If the evidence is against the event, the next Admit
// refreshes it, however young it is. Calls that follow each other within a second, as for the items of one requeue,
// share one read. In the long run, they cause at most one read a minute.
func (a *Account) Recheck(ev *payload.Event) {
	if p, halts := a.check(ev); p == nil || halts {
		return
	}
	now := a.config.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	if now.Sub(a.recheckAsked) > time.Second && a.rechecks.AllowN(now, 1) {
		a.outdated = now
	}
	a.recheckAsked = now
}

// Unread is the code of the problem that an event needs its meter's formula, and no inspection has succeeded yet.
const Unread = "meters_unread"

// check returns why the event must not be sent, or nil, and whether the problem is the account's.
func (a *Account) check(ev *payload.Event) (p *payload.Problem, halts bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.read.IsZero() && a.failed != nil && needsFormula(ev):
		return payload.Problemf(Unread, "the formula of meter %q isn't known yet: %v", ev.Meter, a.failed), false
	case a.read.IsZero():
		return nil, false
	case a.halt != nil:
		return a.halt, true
	}
	m := a.meters[ev.Meter]
	if p := m.Refuses(ev); p != nil || len(a.histories) == 0 || a.pasts[ev.Meter].hadValues {
		return p, false
	}
	return a.ValueIgnored(m, ev), false
}

// refresh inspects the account if the evidence is too old for the event. Calls wait for each other, so that no event
// passes on evidence that is being replaced.
func (a *Account) refresh(ctx context.Context, ev *payload.Event) error {
	select {
	case a.refreshing <- struct{}{}:
		defer func() { <-a.refreshing }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	if !a.due(ev) {
		return nil
	}
	issues, err := a.Inspect(ctx)
	if err == nil {
		select {
		case <-a.refreshed: // Watch hasn't taken the previous result
		default:
		}
		a.refreshed <- issues
	}
	return err
}

// due reports whether to inspect the account before the event is judged.
func (a *Account) due(ev *payload.Event) bool {
	p, _ := a.check(ev)
	now := a.config.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case p != nil && p.Code == Unread:
		return now.Sub(a.tried) > sharedFor
	case p != nil && (now.Sub(a.read) > Stale || a.read.Before(a.outdated)):
		return true
	case a.tried.IsZero() || !needsFormula(ev):
		return false
	}
	// The fuller the reserve, the sooner it is used: after a second if it is full, after 15 minutes for the last read.
	// So a burst of windows can't use it up, and the next burst begins with a fresh list.
	left := max(0, int(a.spare.TokensAt(now)))
	return now.Sub(a.tried) > time.Hour>>(2*left) && a.spare.AllowN(now, 1)
}
