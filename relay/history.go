package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/timeout"
)

// This file records a lane's attempts.

// lockedHistoryPause is how long a lane records nothing after it has waited in vain for weir.attempts. Otherwise every
// settle would wait.
const lockedHistoryPause = time.Minute

// timed notes how long the call for the items took.
func timed(items []machine.Item, took time.Duration) {
	for i := range items {
		items[i].Took = took
	}
}

// records reports whether the outcome gets a row. To hand an item back is no attempt.
func (h *history) records(s *settlement) bool {
	switch {
	case h.keeps == machine.NoAttempts:
		return false
	case s.outcome.Kind == exporter.Accepted:
		return h.keeps == machine.AllAttempts || !s.item.FirstAttempt
	}
	return s.outcome.Code != codeHandedBack
}

// note records the attempts of a batch. If that fails, the items are settled all the same.
func (l *lane) note(ctx context.Context, store *machine.Store, batch []settlement) {
	var attempts []machine.Attempt
	for i := range batch {
		if l.history.records(&batch[i]) {
			attempts = append(attempts, batch[i].attempt(l.owner))
		}
	}
	if len(attempts) == 0 || time.Now().Before(l.history.resumes) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	err := store.Note(ctx, l.name, attempts)
	if err != nil && !l.history.failing {
		l.log.Warn("attempts not recorded", "error", err, "hint", "items are delivered all the same, but weir show may lack attempts; run weir doctor")
	}
	if l.history.failing = err != nil; machine.IsLocked(err) {
		l.history.resumes = time.Now().Add(lockedHistoryPause)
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
