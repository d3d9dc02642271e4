package relay

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// These are the relay's regular checks of the database: its schema, clock, commits and slots.

// checkSchema checks whether somebody has dropped a database object that the relay or its producers need.
func (r *Relay) checkSchema(ctx context.Context) {
	if r.config.ties().Missing == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	missing, err := r.config.ties().Missing(ctx)
	switch {
	case err != nil: // the result is unknown, so the reported state stays
	case missing == "":
		r.trouble.works(r.log, "", StepSchema)
	default:
		r.trouble.failed(r.log, "", StepSchema, "the schema is incomplete", errors.New(missing))
	}
}

// withLockHolder adds the session that holds the lock to err, if a check has failed while waiting for a lock.
func (r *Relay) withLockHolder(ctx context.Context, err error) error {
	if !locks.IsLocked(err) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	holders, unknown := locks.Holders(ctx, r.config.Pool)
	if unknown != nil || len(holders) == 0 {
		return err
	}
	return fmt.Errorf("%w: %v: %s", err, holders[0], holders[0].End)
}

// maxCommitWait is how long a commit may wait for a synchronous standby before the relay reports a Trouble.
const maxCommitWait = 5 * time.Second

// commits reports a Trouble while commits hang. Reads work even then, so only a successful test commit ends the
// Trouble.
func (r *Relay) commits(ctx context.Context, seen machine.Survey) {
	switch {
	case seen.Waits > maxCommitWait:
		r.trouble.failed(r.log, "", StepCommit, "commits don't finish", &server.UnacknowledgedError{Standbys: seen.Standbys})
	case r.trouble.fails("", StepCommit):
		ctx, cancel := context.WithTimeout(ctx, maxCommitWait)
		defer cancel()
		if server.TryCommit(ctx, r.config.Pool) == nil {
			r.trouble.works(r.log, "", StepCommit)
		}
	}
}

// billsPeaks reports whether a lane has a meter whose aggregate is max or unique.
func (r *Relay) billsPeaks(lane string) bool {
	type meter struct{ Exporter, Aggregate string }
	var meters []meter
	// A relay that aggregates no usage has no meters.
	_ = json.Unmarshal(r.config.ties().Meters, &meters)
	return slices.Contains(meters, meter{lane, "max"}) || slices.Contains(meters, meter{lane, "unique"})
}

// compareClocks compares the database's clock with the providers' clocks, or with this machine's if no provider's is
// known. ahead is how far the database's clock is ahead of this machine's.
func (r *Relay) compareClocks(ahead time.Duration) {
	wrong := &server.ClockError{Ahead: ahead, Of: "this machine's"}
	for _, l := range r.lanes {
		provider, ok := l.sender.exporter.(exporter.Clocked)
		if !ok {
			continue
		}
		if theirs, known := provider.Ahead(); known {
			wrong = &server.ClockError{Ahead: ahead - theirs, Of: "that of the provider of lane " + l.name, Peaks: r.billsPeaks(l.name)}
			if wrong.Matters() {
				break
			}
		}
	}
	if wrong.Matters() {
		r.trouble.failed(r.log, "", StepClock, "the clocks differ", wrong)
	} else {
		r.trouble.works(r.log, "", StepClock)
	}
}

// lookForSlots finds replication slots that relays have left behind, for which the server would keep WAL for ever. It
// logs each slot once.
func (r *Relay) lookForSlots(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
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
			r.log.Warn("forgotten slot found, for which the server keeps WAL", "slot", s.Name,
				"retained_bytes", s.RetainedBytes, "fix", s.Fix(),
				"problem", delivery.SlotUnused.Code)
		}
	}
}
