package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/timeout"
	"github.com/weir-relay/weir/replication"
)

// This file checks at short intervals whether items wait that the relay should have sent.

// checkEvery returns the time between two checks, which is the stream's status interval.
func (r *Relay) checkEvery() time.Duration {
	if r.config.Replication != nil && r.config.Replication.StatusInterval > 0 {
		return r.config.Replication.StatusInterval
	}
	return 10 * time.Second
}

// peopleEvery is how many checks there are for each one of what only people change: privileges, slots, and rows
// that lack their other half.
const peopleEvery = 3

// schemaEvery is the same for the schema, whose check costs as much as all else that an idle relay does in half a minute.
const schemaEvery = 12

// Those checks are dear. So that a short interval doesn't take the database from the lanes, they rest for peopleRest
// times as long as they took, up to peopleRestMost.
const (
	peopleRest     = 10
	peopleRestMost = 3 * time.Second
)

// watch checks regularly which items wait, and whether the relay could claim: an idle relay would find out only with
// the next item.
func (r *Relay) watch() job.Job {
	w := &watcher{Relay: r, every: r.checkEvery()}
	return job.Job{
		Name:    "audit/items",
		Code:    job.OverdueCode,
		Run:     w.check,
		Failure: "items not audited; delivery doesn't need it",
		Pause:   func() time.Duration { return w.every - time.Since(w.began) },
	}
}

// watcher is what one check leaves for the next.
type watcher struct {
	*Relay
	every    time.Duration
	checks   int
	began    time.Time // the latest check
	rested   time.Time // from then on the dear checks may run again
	schemaAt time.Time // when the schema was last compared
}

// check makes the checks that are due, whose failures are troubles. It returns the result of the audit of items.
func (w *watcher) check(ctx context.Context) error {
	w.began = time.Now()
	people := w.checks%peopleEvery == 0 && w.began.After(w.rested)
	w.checks++
	if people {
		if w.began.Sub(w.schemaAt) >= schemaEvery*w.every || w.trouble.fails("", StepSchema) {
			w.schemaAt = w.began
			w.compareSchema(ctx)
		}
		w.lookForSlots(ctx)
	}
	audit := job.ErrNotDue
	switch err := w.checkItems(ctx, w.every, people); {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil && !errors.Is(err, machine.ErrUnstaged):
		w.trouble.failed(w.log, "", StepLook, "the relay can't read or claim items", w.named(ctx, err))
		for _, l := range w.lanes {
			l.seen.Store(nil)
		}
	default:
		w.trouble.works(w.log, "", StepLook)
		if err != nil {
			w.trouble.failed(w.log, "", StepStage, "new items are not sent", err)
		} else {
			w.trouble.works(w.log, "", StepStage)
		}
		if w.takeCensus(ctx) {
			audit = w.auditItems(ctx, w.every-w.every/6, true)
		} else if people {
			audit = w.auditItems(ctx, peopleEvery*w.every-w.every/2, false)
		}
		if people {
			w.rested = time.Now().Add(min(peopleRest*time.Since(w.began), peopleRestMost))
		}
	}
	w.supervise()
	for _, l := range w.lanes {
		l.observers.emit(laneChecked(time.Now()))
	}
	return audit
}

// supervise reports troubles of the stream that don't end it. The others are follow's.
func (r *Relay) supervise() {
	if r.stream == nil {
		return
	}
	if err := r.counter.Failed(); err != nil && r.streaming() == nil {
		r.trouble.failed(r.log, "", StepCheckpoint, "the checkpoint can't be written, so the server keeps its log", err)
	} else {
		r.trouble.works(r.log, "", StepCheckpoint)
	}
	switch s := r.stream.Status(); s.Mode {
	case replication.Failing:
		r.trouble.failed(r.log, "", StepStream, "the log can't be read; polling instead", errors.New(s.Reason))
	case replication.Streaming, replication.Standby, replication.Creating, replication.Polling:
		r.trouble.works(r.log, "", StepStream)
	}
}

// checkItems reads which items wait, and compares the clocks. If try is set, or reading or claiming has failed, it also
// tries a claim.
func (r *Relay) checkItems(ctx context.Context, every time.Duration, try bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	names := make([]string, len(r.lanes))
	for i, l := range r.lanes {
		names[i] = l.name
	}
	asked := time.Now()
	seen, err := r.store.Survey(ctx, names)
	if err != nil {
		return err
	}
	r.commits(ctx, seen)
	if try || r.trouble.fails("", StepLook) {
		for _, l := range r.lanes {
			// A claim of no items fails if the role may not claim. It takes the connection that the next item will
			// get, which then has the plan. With several databases, that is the only one.
			claiming := connect.Patient(ctx, r.config.Databases > 1)
			if _, err := r.store.Claim(claiming, l.claimer(), []int64{}); err != nil {
				return err
			}
		}
	}
	until := time.Now().Add(3*every + timeout.Check)
	for _, l := range r.lanes {
		check := lastCheck{until: until, oldest: seen.Oldest[l.name], attention: seen.Attention[l.name]}
		if l.order == machine.StopTheLine {
			if check.halts, err = r.store.Halts(ctx, l.name); err != nil {
				return err
			}
		}
		l.seen.Store(&check)
		l.flow.ForgetFailures(asked.Add(-check.oldest), asked)
		if l.lowerFloor(seen.First[l.name]) && !l.streaming.Load() {
			l.queue.RequestSweep()
		}
		if err := l.passedOver(ctx, seen.Oldest[l.name]); err != nil {
			return err
		}
	}
	r.compareClocks(seen.Ahead)
	if !seen.Staged {
		return machine.ErrUnstaged
	}
	return nil
}

// An item is overdue after overdueAfter. Overdue items cause a sweep at most once in overdueAgain.
const (
	overdueAfter = 20 * time.Second
	overdueAgain = time.Minute
)

// passedOver checks for items that are overdue. If their wakes were lost, a sweep finds them. If a sweep can't claim
// them either, and the lane claims nothing else, passedOver reports a trouble: no statement has failed, so nothing else
// would tell.
func (l *lane) passedOver(ctx context.Context, oldest time.Duration) error {
	if paused, _ := l.flow.Paused(time.Now()); oldest < overdueAfter || paused != "" || l.home.Current() == nil {
		l.trouble.works(l.log, l.name, StepDue)
		return nil
	}
	item, err := l.store.Overdue(ctx, l.name, overdueAfter)
	if err != nil {
		return err
	}
	if isolated, _ := l.flow.Isolated(0, time.Now()); isolated > 0 && l.queue.HasTurn(item) || l.unwritten.Holds(item) {
		item = 0 // it waits for a probe of its key, or was sent
	}
	if item != 0 {
		known, sweeping := l.queue.Knows(item)
		known = known || l.unclaimed.Holds(item)
		if !sweeping && (!known || time.Since(l.combed) > overdueAgain) {
			l.combed = time.Now()
			l.queue.RequestSweep()
		}
		if !known {
			return nil // the next check tells whether the sweep has helped
		}
	}
	_, others := l.peers.Scopes(l.name)
	busy := time.Since(time.Unix(0, l.taken.Load())) < overdueAfter
	switch {
	case item == 0 || busy || l.ordered() || len(others) > 0:
		l.trouble.works(l.log, l.name, StepDue)
	case l.trouble.fails("", StepCommit): // this is the cause
	default:
		l.trouble.failed(l.log, l.name, StepDue, "due items can't be claimed", fmt.Errorf("item %d is due, but no claim gets it: %w", item, l.trouble.cause(l.name, overdueAfter)))
	}
	return nil
}
