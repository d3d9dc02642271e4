package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/machine"
)

const (
	// recheckEvery is how often a paused lane that has no items checks its provider.
	recheckEvery = 15 * time.Second
	// outageCheckEvery is the least time between two checks of a provider whose calls fail, but too few to pause the
	// lane.
	outageCheckEvery = time.Minute
	// A check that has timed out may still be in a small receiver's queue. So the next check waits for
	// timeoutsAfterLateCheck times the exporter's timeout.
	timeoutsAfterLateCheck = 4
)

// errNoCheck is the result of a check for an exporter that has none.
var errNoCheck = errors.New("the exporter has no check, so only an item can show that the destination is back")

// rechecking returns the job that checks the provider when the lane has too few items to learn its state from them.
//
// The job pauses the lane if calls fail, but too few to tell an outage from faulty items, and the check fails too. It
// also ends a pause when there is no item to probe with. After an outage, another relay may send all items, and this
// relay would otherwise report the pause until it next claims one.
func (s *sender) rechecking() job.Job {
	var checked, notBefore time.Time
	return job.Job{First: recheckEvery, Every: recheckEvery, Run: job.Infallible(func(ctx context.Context) {
		began := time.Now()
		switch {
		case began.Before(notBefore), s.pause.active():
		case s.flow.MayBeDown() && time.Since(checked) >= outageCheckEvery:
			checked = time.Now()
			s.checkForOutage(ctx)
		case time.Since(s.progress.sent.get()) >= recheckEvery:
			s.recheck(ctx)
		}
		if s.limits.Initial > 0 && time.Since(began) >= s.limits.Timeout {
			notBefore = time.Now().Add(timeoutsAfterLateCheck * s.limits.Timeout)
		}
	})}
}

// seemsUp is called after a call for items has failed. It reports whether the destination appears to be up: no other
// items fail, no check fails, and the lane isn't paused.
func (s *sender) seemsUp(ctx context.Context, items []machine.Item, on lease) bool {
	// Leave the other half of the remaining lease for saving the outcomes.
	ctx, cancel := context.WithTimeout(ctx, time.Until(on.until)/2)
	defer cancel()
	if s.othersFail(ctx, items) || s.checkForOutage(ctx) {
		return false
	}
	reason, _ := s.flow.Paused(time.Now())
	// A failed check began this pause, and there is no other item whose success would end it.
	if reason == schedule.Unreachable && on.probe {
		s.flow.Resume()
		s.observers.emit(laneResumed(reason))
	}
	return reason == ""
}

// othersFail reports whether items other than these may be failing too. It queries the table, since another relay may
// have made their calls.
func (s *sender) othersFail(ctx context.Context, items []machine.Item) bool {
	store := s.home.Current()
	if store == nil { // the outcomes won't be written
		return false
	}
	ids := make([]int64, len(items))
	for i := range items {
		ids[i] = items[i].ID
	}
	claimant, _ := s.due.SearchOldest(ctx) // after an error, the search only takes longer
	tried, err := store.OthersTried(ctx, claimant, ids)
	if err != nil {
		s.log.Warn("couldn't check whether other items fail too, so this failure uses up none of the item's attempts", "error", err)
	}
	return tried || err != nil
}

// checkForOutage checks the provider, and reports whether the check has failed. If so, it pauses the lane.
func (s *sender) checkForOutage(ctx context.Context) (failed bool) {
	err := s.probeProvider(ctx)
	if err == nil || errors.Is(err, errNoCheck) {
		return false
	}
	if ctx.Err() != nil || !s.flow.Pause(time.Now()) {
		return true
	}
	s.observers.emit(lanePaused(s.failedCheck(err).Detail))
	return true
}

// admitUnchecked decides whether the item of a probe is sent without a check first, as a canary: see canaries.
//
// While the provider refuses the credentials, every probe is sent that way. That is safe, since the provider then
// refuses items unread. It is also necessary, since only sending an item makes the exporter inspect its account again.
// This exception ends as soon as an item may have arrived, which shows that the provider refused only the check.
func (s *sender) admitUnchecked(it *machine.Item, domain string) bool {
	now := time.Now()
	s.canaries.follow(s.flow.Succeeded(), now)
	if reason, _ := s.flow.Paused(now); reason == schedule.Unauthorized && !s.canaries.anyOpen() {
		return true
	}
	return s.canaries.admit(it, domain, now)
}

// failedCheck returns the outcome of an item that isn't sent because a check has failed.
func (s *sender) failedCheck(err error) exporter.Outcome {
	o := exporter.Outcome{Health: exporter.Unreachable, Code: schedule.Unreachable}
	if known, ok := errors.AsType[*exporter.ProbeError](err); ok {
		o = known.Outcome
	}
	o.Kind = exporter.Retry
	o.Cost = machine.Unsent
	o.Detail = err.Error()
	if s.config.Redact != nil {
		o.Detail = s.config.Redact(o.Detail)
	}
	return o
}

// recheck resumes a paused lane if its provider passes a check.
func (s *sender) recheck(ctx context.Context) {
	now := time.Now()
	reason, next := s.flow.Paused(now)
	_, calls := s.flow.Held()
	if reason == "" || next.After(now) || calls > 0 {
		return
	}
	if err := s.probeProvider(ctx); err != nil {
		s.log.Debug("the lane still can't send", "error", err)
		return
	}
	s.flow.Resume()
	s.observers.emit(laneResumed(reason))
}

// probeProvider checks the provider, and returns nil if it would accept items. It sends no item, and uses a new
// connection.
func (s *sender) probeProvider(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(transmit.NotBefore(ctx, time.Now()), s.limits.Timeout)
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("the exporter panicked: %v", p)
		}
	}()
	switch e := s.exporter.(type) {
	case exporter.Probed:
		return e.Probe(ctx)
	case exporter.Checked:
		for _, found := range e.Check(ctx) {
			if found.Severity == exporter.Error {
				return errors.New(found.What)
			}
		}
		return nil
	}
	return errNoCheck
}
