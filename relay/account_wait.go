package relay

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/keyaccount"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

// A lane with a new key claims nothing until it knows the key's account: see exporter.Credentialed. So no item can show
// why the account stays unknown. This file asks the provider instead, and shows the wait as a pause of the lane.

const (
	// accountCheckEvery is the time between two checks of a provider that is down, as between the probes of a paused lane.
	accountCheckEvery = 2 * time.Second
	// accountCheckWithin limits a check, so that a provider that hangs is soon reported.
	accountCheckWithin = 5 * time.Second
)

// accountWait is a lane's wait for the account of its key. It is safe for concurrent use.
type accountWait struct {
	news    chan struct{} // wakes the job
	current atomic.Pointer[accountPause]
}

// accountPause is why the account is unknown, by the latest check. It is never changed.
type accountPause struct {
	reason  string // as in LaneStatus.Paused
	cause   string // as in last_error
	failure Failure
	pause   *Pause
}

// wake says that the wait may have begun or ended.
func (w *accountWait) wake() {
	select {
	case w.news <- struct{}{}:
	default:
	}
}

// show puts the wait into a lane's status, if there is one.
func (w *accountWait) show(s *LaneStatus) {
	if p := w.current.Load(); p != nil {
		s.Paused = p.reason
		s.LastFailure = &p.failure
		s.Activity.Pause = p.pause
	}
}

// awaitsAccount reports whether the lane stands aside only because the account of its key is unknown.
func (s *sender) awaitsAccount() bool {
	return keyaccount.IsUnread(s.peers.Self().Lanes[s.name].Aside)
}

// awaitingAccount checks the provider while the lane awaits its account, and has the relay report at once when it is known.
func (s *sender) awaitingAccount() job.Job {
	return job.Paced(job.Job{Wake: s.account.news}, func(ctx context.Context) time.Duration {
		if !s.awaitsAccount() {
			if p := s.account.current.Swap(nil); p != nil {
				s.log.Info("the account of the key is known", "problem", delivery.CantSend.Code)
				s.peers.Hurry()
			}
			return job.Never
		}
		p := s.checkAccount(ctx)
		switch {
		case p == nil:
			s.peers.Hurry()
		case p.reason != schedule.Unreachable: // it takes a person, and the provider may limit reads
			return recheckEvery
		}
		return accountCheckEvery
	})
}

// checkAccount asks the provider for the account, and returns why it is still unknown. It returns nil if it is known, or
// if ctx has ended.
func (s *sender) checkAccount(ctx context.Context) *accountPause {
	began := time.Now()
	var err error
	if !s.knowsAccount() {
		asking, cancel := context.WithTimeout(keyaccount.Want(ctx), accountCheckWithin)
		defer cancel()
		err = s.probeProvider(asking)
	}
	if s.knowsAccount() || ctx.Err() != nil {
		return nil
	}
	o := exporter.Outcome{
		Kind:   exporter.Retry,
		Health: exporter.Unauthorized,
		Code:   keyaccount.HiddenCode,
		Detail: "the lane's live items must go to the same account as before, and " + keyaccount.Unread,
	}
	if err != nil && !errors.Is(err, errNoCheck) {
		o = s.failedCheck(err)
	}
	return s.noteAccountFailure(&o, began)
}

func (s *sender) knowsAccount() bool {
	placed, ok := s.exporter.(exporter.Placed)
	return ok && placed.Place()["account"] != ""
}

// noteAccountFailure records the outcome of a check that began at began, and logs it if its reason is new.
func (s *sender) noteAccountFailure(o *exporter.Outcome, began time.Time) *accountPause {
	now := time.Now()
	call := failedCall(o, now, now.Sub(began))
	p := &accountPause{
		reason:  pauseReason(o.Health),
		cause:   call.Cause,
		failure: Failure{At: now, Outcome: o.Kind.String(), Code: o.Code},
		pause:   &Pause{Since: began, Causes: []FailedCall{call}},
	}
	before := s.account.current.Load()
	if before != nil {
		p.pause = before.pause.afterProbe(call)
	}
	s.account.current.Store(p)
	if before == nil || before.reason != p.reason {
		s.log.Warn("lane can't send", "reason", p.reason, "code", o.Code, "detail", o.Detail,
			"hint", "its key is new, so its items wait until the key's account can be read", "problem", delivery.CantSend.Code)
		s.peers.Hurry() // its report says why the lane waits
	}
	return p
}

// pauseReason returns the reason of a pause that a failure of this kind begins.
func pauseReason(health exporter.Health) string {
	switch health {
	case exporter.Unauthorized:
		return schedule.Unauthorized
	case exporter.RateLimited:
		return schedule.RateLimited
	}
	return schedule.Unreachable
}
