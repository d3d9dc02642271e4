package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// This file records a lane's attempts.

// lockedHistoryPause is how long a lane records no attempts after a lock timeout on weir.attempts. Otherwise every
// settle would wait for that lock.
const lockedHistoryPause = time.Minute

// attemptLog is how a settler records attempts in weir.attempts.
type attemptLog struct {
	keeps   machine.History
	failing bool      // recording fails, and that has been logged
	resumes time.Time // when to try again, if the table was locked
}

// records reports whether the outcome gets a row in weir.attempts. An item that was handed back, or not sent because a
// check failed, has had no attempt.
func (a *attemptLog) records(s *settlement) bool {
	switch {
	case a.keeps == machine.NoAttempts:
		return false
	case s.outcome.Kind == exporter.Accepted:
		return a.keeps == machine.AllAttempts || !s.item.FirstAttempt
	}
	return s.outcome.Code != codeHandedBack && !isKeptBack(&s.outcome)
}

// recordAttempts records the attempts of a batch. If that fails, the items are settled all the same.
func (s *settler) recordAttempts(ctx context.Context, store *machine.Store, batch []settlement) {
	var attempts []machine.Attempt
	for i := range batch {
		if s.attempts.records(&batch[i]) {
			attempts = append(attempts, batch[i].attempt(s.config.Owner))
		}
	}
	if len(attempts) == 0 || time.Now().Before(s.attempts.resumes) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	err := store.Note(ctx, s.name, attempts)
	if err != nil && !s.attempts.failing {
		s.log.Warn("attempts not recorded", "error", err, "hint", "items are still delivered, "+
			"but weir show may not list all their attempts; run weir doctor")
	}
	s.attempts.failing = err != nil
	if locks.IsLocked(err) {
		s.attempts.resumes = time.Now().Add(lockedHistoryPause)
	}
}

func (s *settlement) attempt(relay string) machine.Attempt {
	it, o := &s.item, &s.outcome
	return machine.Attempt{
		ItemID: it.ID, Token: it.Token, Relay: relay, ClaimedAt: it.ClaimedAt, Seconds: it.Took.Seconds(),
		Outcome: o.Kind.String(), Code: o.Code, Detail: o.Detail, ProviderRef: o.Ref,
		MayHaveArrived: o.Kind == exporter.Accepted ||
			o.Kind == exporter.Retry && o.Cost != machine.Unsent ||
			o.Kind == exporter.Uncertain && o.Health != exporter.NotCalled,
	}
}
