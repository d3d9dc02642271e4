package relay

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/delivery/presence"
	"github.com/weir-relay/weir/internal/delivery/takeover"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// This file has the relay's periodic health check, which finds out whether items wait that the relay should have sent.

// checkEvery returns the time between two health checks, which is the status interval of replication.
func (r *Relay) checkEvery() time.Duration {
	if r.config.Replication != nil && r.config.Replication.StatusInterval > 0 {
		return r.config.Replication.StatusInterval
	}
	return 10 * time.Second
}

// setupCheckEvery is the number of health checks from one run of the setup checks to the next. Those cover what only a
// person changes: privileges, replication slots, and items that lack one of their two rows.
const setupCheckEvery = 3

// schemaEvery is the least number of health checks from one check of the schema to the next. That check costs as much
// as everything else that an idle relay does in half a minute.
const schemaEvery = 12

// The setup checks are expensive. With a short interval, they could crowd out the lanes' statements. So after each run
// they rest for setupRestFactor times as long as they took, up to maxSetupRest.
const (
	setupRestFactor = 10
	maxSetupRest    = 3 * time.Second
)

// watch returns the job that regularly checks which items wait, and whether the relay could claim. Without it, an idle
// relay would notice a problem only when the next item arrives.
func (r *Relay) watch() job.Job {
	w := newWatcher(r)
	return job.Job{
		Name:    "audit/items",
		Problem: job.Overdue,
		Run:     w.check,
		Failure: "the regular audit of the items has failed, which doesn't affect delivery",
		Pause:   func() time.Duration { return w.every - time.Since(w.began) },
	}
}

// watcher has the state that is kept from one health check to the next.
type watcher struct {
	*Relay
	every    time.Duration
	checks   int
	began    time.Time // when the latest check began
	rested   time.Time // earliest time for the next setup checks
	schemaAt time.Time // when the schema was last compared
	halfSent takeover.HalfSent
	clock    presence.Clock
}

func newWatcher(r *Relay) *watcher {
	return &watcher{Relay: r, every: r.checkEvery(), halfSent: takeover.HalfSent{DB: r.config.Pool, Log: r.log}}
}

// check makes the checks that are due, and reports their failures as troubles. It returns only the result of the audit
// of items.
func (w *watcher) check(ctx context.Context) error {
	w.began = time.Now()
	checkSetup := w.checks%setupCheckEvery == 0 && w.began.After(w.rested)
	w.checks++
	if checkSetup {
		if w.began.Sub(w.schemaAt) >= schemaEvery*w.every || w.trouble.fails("", StepSchema) {
			w.schemaAt = w.began
			w.checkSchema(ctx)
		}
		w.lookForSlots(ctx)
		w.unread.CheckIfDue(ctx)
	}
	audit := job.ErrNotDue
	switch err := w.checkItems(ctx, checkSetup); {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil && !errors.Is(err, server.ErrUnstaged):
		w.trouble.failed(w.log, "", StepLook, "the relay can't read or claim items", w.withLockHolder(ctx, err))
		for _, l := range w.lanes {
			l.lastCheck.Store(nil)
		}
	default:
		w.trouble.works(w.log, "", StepLook)
		if err != nil {
			w.trouble.failed(w.log, "", StepStage, "your application can't enqueue items", err)
		} else {
			w.trouble.works(w.log, "", StepStage)
		}
		if w.copyCounts(ctx) {
			audit = w.auditItems(ctx, w.every-w.every/6, true)
		} else if checkSetup {
			audit = w.auditItems(ctx, setupCheckEvery*w.every-w.every/2, false)
		}
		if checkSetup {
			w.rested = time.Now().Add(min(setupRestFactor*time.Since(w.began), maxSetupRest))
		}
	}
	w.supervise()
	for _, l := range w.lanes {
		l.observers.emit(laneChecked(time.Now()))
	}
	return audit
}

// supervise reports the replication problems that don't make Stream.Run return. Relay.follow reports those that do.
func (r *Relay) supervise() {
	if r.stream == nil {
		return
	}
	if err := r.counter.Failed(); err != nil && r.streaming() == nil {
		r.trouble.failed(r.log, "", StepCheckpoint, "the checkpoint can't be written, so the server keeps WAL", err)
	} else {
		r.trouble.works(r.log, "", StepCheckpoint)
	}
	switch s := r.stream.Status(); s.Mode {
	case replication.Failing:
		r.trouble.failed(r.log, "", StepStream, "the WAL can't be read; polling instead", errors.New(s.Reason))
	case replication.Streaming, replication.Standby, replication.Creating, replication.Polling:
		r.trouble.works(r.log, "", StepStream)
	}
}

// laneCheck describes the waiting items of a lane, as of the last health check. It expires at the time in the field
// until.
type laneCheck struct {
	until     time.Time
	first     int64                   // see LaneStatus.OpenFrom
	oldest    time.Duration           // age of the oldest open item; 0 if there is none
	lag       time.Duration           // the same, without the items that wait on purpose
	inSource  time.Duration           // age of the oldest event that isn't an item yet
	attention map[machine.State]int64 // items that wait for a person
	halts     int64                   // with stop_the_line: the item that blocks the lane, or 0
}

// checked returns the last check, or nil if there is no valid one.
func (l *lane) checked() *laneCheck {
	if check := l.lastCheck.Load(); check != nil && time.Now().Before(check.until) {
		return check
	}
	return nil
}

// checkItems reads which items wait, and compares the clocks. If try is set, or reading or claiming has failed, it also
// tries a claim.
func (w *watcher) checkItems(ctx context.Context, try bool) error {
	r := w.Relay
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	names := make([]string, len(r.lanes))
	for i, l := range r.lanes {
		names[i] = l.name
	}
	// Read the sources first, so that a row that becomes an item meanwhile is seen by the survey.
	inSource := r.sourceLag(ctx)
	asked := time.Now()
	seen, err := r.store.Survey(ctx, names)
	if err != nil {
		return err
	}
	w.halfSent.Saw(ctx, seen.HalfSent)
	if w.clock.Leapt(asked, seen.Ahead) {
		r.peers.Hurry()
	}
	r.commits(ctx, seen)
	if try || r.trouble.fails("", StepLook) {
		for _, l := range r.lanes {
			// A claim of no items fails if the role lacks the privileges to claim. It also caches the statement's plan
			// on the connection that the next real claim will use. With several databases, that is the one shared
			// connection.
			claiming := connect.Patient(ctx, r.config.ties().Databases > 1)
			if _, err := r.store.Claim(claiming, l.claimant(), []int64{}); err != nil {
				return err
			}
		}
	}
	until := time.Now().Add(3*w.every + timeout.Check)
	for _, l := range r.lanes {
		check := laneCheck{until: until, oldest: seen.Oldest[l.name], attention: seen.Attention[l.name]}
		check.inSource = inSource[l.name]
		check.lag = r.itemLag(ctx, l, seen)
		if l.order == machine.StopTheLine {
			if check.halts, err = r.store.Halts(ctx, l.name); err != nil {
				return err
			}
		}
		check.first = seen.OpenFrom[l.name]
		l.lastCheck.Store(&check)
		l.flow.ForgetFailures(asked.Add(-check.oldest), asked)
		l.due.Checked(seen.First[l.name])
		if err := w.checkOverdue(ctx, l, seen.Oldest[l.name]); err != nil {
			return err
		}
	}
	r.compareClocks(seen.Ahead)
	if !seen.Staged {
		return server.ErrUnstaged
	}
	return nil
}

// itemLag returns the age of a lane's oldest open item that doesn't wait on purpose. If that can't be read within a
// third of the health check's timeout, it returns the age of the oldest open item of any kind.
func (r *Relay) itemLag(ctx context.Context, l *lane, seen machine.Survey) time.Duration {
	oldest := seen.Oldest[l.name]
	if oldest < due.OverdueAfter || !l.sender.bills() {
		return oldest
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Check/3)
	defer cancel()
	lag, err := onpurpose.Lag(ctx, r.config.Pool, l.name, seen.First[l.name])
	if err != nil {
		l.log.Debug("held items count as lag", "error", err)
		return oldest
	}
	return lag
}

// sourceLag calls host.Ties.SourceLag, with a third of the health check's timeout, which leaves time for the other
// checks.
func (r *Relay) sourceLag(ctx context.Context) map[string]time.Duration {
	if r.config.ties().SourceLag == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Check/3)
	defer cancel()
	return r.config.ties().SourceLag(ctx)
}
