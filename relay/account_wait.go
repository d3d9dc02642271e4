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

// A lane with a new API key claims nothing until it knows which account the key belongs to: see exporter.Credentialed.
// Since no item is sent, no failed call can show why the account stays unknown. This file therefore checks the
// provider, and shows the wait in the status as a pause of the lane.

const (
	// accountCheckEvery is the time between two checks of a provider that is down, as between the probes of a paused lane.
	accountCheckEvery = 2 * time.Second
	// accountCheckWithin limits a check, so that a provider that hangs is soon reported.
	accountCheckWithin = 5 * time.Second
)

// accountWait is the state of a lane that waits to learn the account of its API key. It is safe for concurrent use.
type accountWait struct {
	news    chan struct{} // wakes the job of awaitingAccount
	current atomic.Pointer[accountPause]
}

// accountPause says why the latest check couldn't read the account. It is immutable.
type accountPause struct {
	reason  string // as in LaneStatus.Paused
	cause   string // as in last_error
	failure Failure
	pause   *Pause
}

// wake tells the job that the wait may have begun or ended.
func (w *accountWait) wake() {
	select {
	case w.news <- struct{}{}:
	default:
	}
}

// show adds the wait to a lane's status, if the lane is waiting.
func (w *accountWait) show(s *LaneStatus) {
	if p := w.current.Load(); p != nil {
		s.Paused = p.reason
		s.LastFailure = &p.failure
		s.Activity.Pause = p.pause
	}
}

// awaitsAccount reports whether the lane sends nothing only because the account of its API key is unknown.
func (s *sender) awaitsAccount() bool {
	return keyaccount.IsUnread(s.peers.Self().Lanes[s.name].Aside)
}

// awaitingAccount returns the job that checks the provider while the account is unknown. As soon as the account is
// known, the job has the relay update its row in weir.relays.
func (s *sender) awaitingAccount() job.Job {
	return job.Paced(job.Job{Wake: s.account.news}, func(ctx context.Context) time.Duration {
		if !s.awaitsAccount() {
			if p := s.account.current.Swap(nil); p != nil {
				s.log.Info("weir now knows which account the lane's API key belongs to", "problem", delivery.CantSend.Code)
				s.peers.Hurry()
			}
			return job.Never
		}
		p := s.checkAccount(ctx)
		switch {
		case p == nil:
			s.peers.Hurry()
		// Only an operator can fix this, and the provider may limit reads, so check less often.
		case p.reason != schedule.Unreachable:
			return recheckEvery
		}
		return accountCheckEvery
	})
}

// checkAccount asks the provider for the account, and returns why the account is still unknown. It returns nil if the
// account is known, or if ctx has ended.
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

// noteAccountFailure records the outcome of a failed check, and logs it if its reason differs from the previous one.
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
			"hint", "the lane's API key is new, so its items wait until weir can read which account the key belongs to",
			"problem", delivery.CantSend.Code)
		s.peers.Hurry() // so that weir.relays shows why the lane waits
	}
	return p
}

// pauseReason returns the reason to show for a pause that was caused by a failure of this kind.
func pauseReason(health exporter.Health) string {
	switch health {
	case exporter.Unauthorized:
		return schedule.Unauthorized
	case exporter.RateLimited:
		return schedule.RateLimited
	}
	return schedule.Unreachable
}
