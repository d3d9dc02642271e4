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
	// recheckEvery is how often a paused lane without items asks its provider.
	recheckEvery = 15 * time.Second
	// outageCheckEvery is the least time between two checks of a provider that fails for the lane's few items.
	outageCheckEvery = time.Minute
	// After a check that has timed out, and may still be in the provider's queue, there is none for so many timeouts.
	timeoutsAfterLateCheck = 4
)

// errNoCheck is the result of a check for an exporter that has none.
var errNoCheck = errors.New("the exporter has no check, so only an item can show that the destination is back")

// rechecking asks the provider what the lane's items can't tell.
//
// It begins a pause if too few items wait to tell an outage from their own fault. And it ends a pause that no item can end:
// after a fix, another relay may send all items, and this one would report the pause until it next gets one.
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

// seemsUp reports whether nothing shows that the destination is down, after a call for items has failed.
func (s *sender) seemsUp(ctx context.Context, items []machine.Item, on lease) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Until(on.until)/2) // the rest is for the settle
	defer cancel()
	if s.othersFail(ctx, items) || s.checkForOutage(ctx) {
		return false
	}
	reason, _ := s.flow.Paused(time.Now())
	if reason == schedule.Unreachable && on.probe { // a check has begun this pause, and no other item would end it
		s.flow.Resume()
		s.observers.emit(laneResumed(reason))
	}
	return reason == ""
}

// othersFail reports whether further items may be failing. It asks the table, since another relay may have made their calls.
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
		s.log.Warn("other failing items not looked up; this failure uses no attempt", "error", err)
	}
	return tried || err != nil
}

// checkForOutage reports whether the provider fails a check, and then pauses the lane.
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

// admitUnchecked decides whether the item of a probe is sent without a check, as a canary.
//
// While the credentials are refused, each one is: the provider then reads no item, and only an item makes the exporter
// inspect its account again. That ends once an item may have arrived, since then the refusal was only the check's.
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

// probeProvider returns nil if the provider would take items. It sends none, and asks on a new connection.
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
