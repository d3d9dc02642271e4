package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/customers"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/repair"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/reporters"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/rounds"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// Run compares buckets with the provider's sums every interval (a round), unless another process does, until ctx ends.
func (r *Reconciler) Run(ctx context.Context) {
	l := &roundLoop{Reconciler: r, backoff: 1}
	job.Run(ctx, r.lane.Config.Logger, job.Job{Name: "sums/" + r.lane.Config.Exporter, Run: l.step, Pause: l.pause})
}

// roundLoop is the state of Run between two rounds.
type roundLoop struct {
	*Reconciler
	due     time.Time
	backoff int  // the pause after the next failure, in intervals
	hurried bool // a round was repeated early, and none has worked since

	asked time.Time // when permitted last asked the provider
}

// recheckEvery is how often Run looks between two rounds whether something that raises an alert is over.
const recheckEvery = 2 * time.Minute

func (l *roundLoop) pause() time.Duration {
	if l.awaitsDatabases() {
		return min(time.Until(l.due), reachEvery)
	}
	return min(time.Until(l.due), recheckEvery)
}

func (l *roundLoop) awaitsDatabases() bool {
	return l.lane.First() && errors.Is(l.Failure(), ErrNotCompared)
}

func (l *roundLoop) step(ctx context.Context) error {
	before := l.succeeded.Load()
	switch {
	case !time.Now().Before(l.due):
		l.runRound(ctx)
	case l.awaitsDatabases():
		_, err := l.lane.Reach(ctx)
		l.fail(err)
	case l.Failure() != nil && !l.hurried && l.hurry(ctx):
		l.hurried = true
		l.runRound(ctx)
	case l.unresolved.Load():
		_ = l.updateGauges(ctx) // the next round says if the database fails
	}
	if l.succeeded.Load() == before { // a failure is logged, and has its own pace
		return job.ErrNotDue
	}
	return nil
}

// hurry makes a failed round due again if the provider and the database answer, and reports whether they do. Otherwise
// an outage would be reported for up to maxPause intervals after its end.
func (l *roundLoop) hurry(ctx context.Context) bool {
	if !l.lane.First() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if l.updateGauges(ctx) != nil {
		return false
	}
	if errors.Is(l.Failure(), ErrDenied) {
		if !l.permitted(ctx) {
			return false
		}
	} else if p, ok := l.lane.Config.Records.(Pinger); ok && p.Ping(ctx) != nil {
		return false
	}
	failed := l.failedTurn.Load()
	return failed == nil || failed.End(ctx, 0, "") == nil
}

// tryDeniedEvery is how often a missing permission is tried.
const tryDeniedEvery = 2 * recheckEvery

// permitted reports whether a key that was denied the sums may read them by now.
func (l *roundLoop) permitted(ctx context.Context) bool {
	records, ok := l.lane.Config.Records.(interface{ TrySummaries(context.Context) error })
	if !ok || time.Since(l.asked) < tryDeniedEvery {
		return false
	}
	l.asked = time.Now()
	return records.TrySummaries(ctx) == nil
}

func (l *roundLoop) runRound(ctx context.Context) {
	wait, err := l.RunIfDue(ctx)
	if ctx.Err() != nil {
		return
	}
	l.fail(err)
	log := l.lane.Config.Logger
	next := 1
	switch {
	case err == nil:
		l.hurried = false
	case errors.As(err, new(stuckrows.RowErrors)): // the other items must not wait longer for it
		log.Error("reconcile: the database refuses to change some items", "error", err)
	case errors.Is(err, ErrNotCompared): // trying again costs no request
		log.Error("reconcile: nothing is confirmed or corrected", "error", err, "retrying", true,
			"problem", SumsUnread.Code)
	default:
		level := slog.LevelError
		if l.backoff > 1 { // the log has the first failure, and weir status the latest
			level = slog.LevelDebug
		} else if errors.Is(err, ErrDenied) { // may be intended
			level = slog.LevelWarn
		}
		wait = time.Duration(l.backoff) * l.lane.Config.Interval
		next = min(2*l.backoff, maxPause)
		log.Log(ctx, level, "reconcile: the comparison with the provider's sums failed; results so far are saved, "+
			"and a later run goes on", "error", err, "retry_in", wait,
			"problem", SumsUnread.Code)
	}
	l.backoff = next
	l.due = time.Now().Add(wait)
}

// reachEvery is how often Run looks whether the cause of ErrNotCompared has gone, so that nobody is told to remove it again.
const reachEvery = 20 * time.Second

func (r *Reconciler) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failure = err
}

// Failure returns why Run's latest round failed. It returns nil if that round succeeded, or was another process's,
// or if the databases that it couldn't compare can be compared by now.
func (r *Reconciler) Failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.failure
}

// maxPause limits the pause after failures, in intervals.
const maxPause = 8

// RunIfDue runs a round if one is due and no other process runs it. It returns the time until the next one. For a database
// other than the first it only keeps the gauges, and checks that rounds are run.
func (r *Reconciler) RunIfDue(ctx context.Context) (wait time.Duration, err error) {
	defer func() { err = errors.Join(err, r.updateGauges(ctx)) }()
	if !r.lane.First() {
		return r.lane.Config.Interval, r.overdue(ctx)
	}
	bounded, cancel := r.lane.Bound(ctx)
	defer cancel()
	if r.lane.Config.OnlyInDoubt {
		if any, err := repair.HasWork(bounded, r.lane); err != nil || !any {
			return r.lane.Config.Interval, err
		}
	}
	taken, err := r.lane.RoundTurns(r.lane.Config.DB).Take(bounded, nil)
	if err != nil {
		return r.lane.Config.Interval, fetch.Wrap("start comparing the provider's sums", err)
	}
	if taken.Mine {
		if err = r.round(bounded); err != nil {
			r.lane.Metrics.Failed.Inc()
			r.failedTurn.Store(&taken)
		} else {
			r.lane.Metrics.Done.Inc()
			r.succeeded.Add(1)
		}
		// If the database can't note this, relays report that it fails.
		since, _ := audit.NoteRound(ctx, r.lane.Config.DB, "sums/"+r.lane.Config.Exporter, err != nil)
		r.failingSince.Store(since)
	}
	return min(taken.Wait, r.lane.Config.Interval), err
}

// round polls for error reports, and compares as many buckets as the budget allows, those that have waited longest
// first.
//
// ORDER: weir's accepted items are collected, then the provider is asked, then weir's own rows are read again. An item
// that may have reached the provider in between has left a trace by then, and its bucket is postponed.
func (r *Reconciler) round(ctx context.Context) error {
	number, budget, err := r.lane.Allowance().Round(ctx, r.lane.Config.Owner, r.lane.Config.Interval)
	if err != nil {
		return err
	}
	all, err := r.lane.Reach(ctx)
	if err != nil {
		return err
	}
	p := &rounds.Round{Run: all, Repairs: r.repairs, Relisted: r.relisted, Number: number, Budget: budget}
	lost, err := r.repairs.CompareLost(ctx, all, p.Half())
	p.Budget = max(budget-lost, 0)
	return errors.Join(err, r.compareItems(ctx, p), customers.SettleDeleted(ctx, all), customers.SettleUnknown(ctx, all, &r.lookups))
}

// compareItems is the part of a round that begins with weir's items.
func (r *Reconciler) compareItems(ctx context.Context, p *rounds.Round) error {
	if r.lane.Config.OnlyInDoubt {
		buckets, requests, err := repair.HoursInDoubt(ctx, p.Run)
		if err != nil || len(requests) == 0 {
			return err
		}
		return p.Compare(ctx, buckets, requests)
	}
	reporters.WatchReporters(ctx, p.Run, p.Number)
	if r.lane.Config.Poll == nil {
		return p.CompareWaiting(ctx)
	}
	// Half of the budget is for the sums.
	made, polling := r.lane.Config.Poll(ctx, p.Half())
	p.Budget -= made
	return errors.Join(polling, p.Spend(ctx, made), p.CompareWaiting(ctx))
}

// overdue returns an error if the relays of the first database have stopped comparing this one.
func (r *Reconciler) overdue(ctx context.Context) error {
	patience := 2*r.lane.Config.Interval + time.Minute
	if r.lane.Config.OnlyInDoubt || time.Since(r.made) < patience {
		return nil
	}
	var recent bool
	err := r.lane.Config.DB.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM weir.reconcilers WHERE exporter = $1 AND next_pass_at > clock_timestamp() - $2 * interval '1 second')`,
		r.lane.Config.Exporter, patience.Seconds()).Scan(&recent)
	if recent {
		return nil
	}
	return cmp.Or(err, fmt.Errorf("%w lately by the relays of database %s, which compare the total of all databases: start a "+
		"relay for that database, or see that relay's log",
		ErrNotCompared, r.lane.Config.Databases[0].Label))
}
