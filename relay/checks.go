package relay

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// These are the relay's regular checks of the database: its schema, clock, commits and slots, and whether the counts of
// items are right.

// compareSchema checks whether somebody has dropped something that the relay or its producers need.
func (r *Relay) compareSchema(ctx context.Context) {
	if r.config.Missing == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	missing, err := r.config.Missing(ctx)
	switch {
	case err != nil: // unknown
	case missing == "":
		r.trouble.works(r.log, "", StepSchema)
	default:
		r.trouble.failed(r.log, "", StepSchema, "the schema is incomplete", errors.New(missing))
	}
}

// named adds to err who holds the lock for which a check has waited.
func (r *Relay) named(ctx context.Context, err error) error {
	if !machine.IsLocked(err) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	holders, unknown := machine.Holders(ctx, r.config.Pool)
	if unknown != nil || len(holders) == 0 {
		return err
	}
	return fmt.Errorf("%w: %v: %s", err, holders[0], holders[0].End)
}

// commitPatience is how long a commit may wait for a standby before the relay reports a trouble.
const commitPatience = 5 * time.Second

// commits checks whether commits succeed. Reads work even if they don't, so only a commit proves that the trouble is
// over.
func (r *Relay) commits(ctx context.Context, seen machine.Survey) {
	switch {
	case seen.Waits > commitPatience:
		r.trouble.failed(r.log, "", StepCommit, "commits don't finish", &machine.UnacknowledgedError{Standbys: seen.Standbys})
	case r.trouble.fails("", StepCommit):
		ctx, cancel := context.WithTimeout(ctx, commitPatience)
		defer cancel()
		if machine.TryCommit(ctx, r.config.Pool) == nil {
			r.trouble.works(r.log, "", StepCommit)
		}
	}
}

// compareClocks compares the database's clock with the providers', or with this machine's if none of those is known.
// ahead is how far it is ahead of this machine's.
func (r *Relay) compareClocks(ahead time.Duration) {
	wrong := &machine.ClockError{Ahead: ahead, Of: "this machine's"}
	for _, l := range r.lanes {
		provider, ok := l.export.(exporter.Clocked)
		if !ok {
			continue
		}
		if theirs, known := provider.Ahead(); known {
			wrong = &machine.ClockError{Ahead: ahead - theirs, Of: "the provider's of lane " + l.name}
			if wrong.Ahead.Abs() > machine.ClockMost {
				break
			}
		}
	}
	if wrong.Ahead.Abs() > machine.ClockMost {
		r.trouble.failed(r.log, "", StepClock, "the clocks differ", wrong)
	} else {
		r.trouble.works(r.log, "", StepClock)
	}
}

// lookForSlots finds slots that relays have left behind, and for which the server keeps its log for ever. It logs each
// once.
func (r *Relay) lookForSlots(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	slot := ""
	if r.config.Replication != nil {
		slot = r.config.Replication.Slot
	}
	found, err := checkpoint.Forgotten(ctx, r.config.Pool, slot)
	if err != nil {
		r.log.Debug("forgotten slots unknown", "error", err)
		found = nil
	}
	r.mu.Lock()
	known := r.forgotten
	r.forgotten = found
	r.mu.Unlock()
	for _, s := range found {
		if !slices.ContainsFunc(known, func(k checkpoint.ForgottenSlot) bool { return k.Name == s.Name }) {
			r.log.Warn("forgotten slot found, for which the server keeps its log", "slot", s.Name, "retained_bytes", s.RetainedBytes, "fix", s.Fix())
		}
	}
}

// auditItems continues the audit of all items that the relays share, and publishes its result.
func (r *Relay) auditItems(ctx context.Context, rest time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	found, err := r.store.Audit(ctx, rest)
	defer r.compared.Store(err == nil)
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if found != (machine.Incomplete{}) && r.halves == (HalvesStatus{}) {
		r.log.Warn("items lack one of their two rows", "never_sent", found.Unstaged, "nothing_to_send", found.Orphaned,
			"hint", "the triggers of weir.outbox didn't run for them: run weir mend")
	}
	r.halves = HalvesStatus(found)
	return nil
}

// auditWait limits the time of an audit, which waits for the transactions that are running when it begins.
const auditWait = 10 * time.Minute

// Audit counts the table at one position in the log, compares with the counts that follow the stream, and corrects
// these. Only the relay that streams can do it.
func (r *Relay) Audit(ctx context.Context) (checkpoint.AuditResult, error) {
	if r.stream == nil {
		return checkpoint.AuditResult{}, errors.New("relay: audit: a relay without a stream has no counts")
	}
	ctx, cancel := context.WithTimeout(ctx, auditWait)
	defer cancel()
	return r.counter.Audit(ctx, r.config.Replication.URL)
}

// auditor audits every AuditInterval, and soon after the counts have become inexact.
func (r *Relay) auditor(ctx context.Context) {
	const every = time.Minute
	next := time.Now().Add(r.config.AuditInterval)
	for {
		if wait(ctx, every); ctx.Err() != nil {
			return
		}
		view, ok := r.counter.Checkpoint()
		if !ok || r.streaming() != nil || !view.Inexact && time.Now().Before(next) {
			continue
		}
		next = time.Now().Add(r.config.AuditInterval)
		f, err := r.Audit(ctx)
		switch {
		case errors.Is(err, checkpoint.ErrInterrupted):
			next = time.Now()
		case err != nil:
			r.log.Warn("state counts not audited", "error", err, "retry_in", time.Until(next).Round(time.Second))
		case f.Drift != 0:
			r.log.Error("state counts corrected", "drift", f.Drift, "at", f.LSN, "was", f.Tracked.Nested(), "now", f.Counted.Nested())
		default:
			r.log.Info("state counts are exact", "at", f.LSN)
		}
	}
}
