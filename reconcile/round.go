package reconcile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/machine"
)

// Run compares buckets with the provider's sums every interval (a round), unless another process does, until ctx ends.
func (r *Reconciler) Run(ctx context.Context) {
	l := &roundLoop{Reconciler: r, backoff: 1}
	job.Run(ctx, r.config.Logger, job.Job{Name: "sums/" + r.config.Exporter, Run: l.step, Pause: l.pause})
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
	return l.first() && errors.Is(l.Failure(), ErrNotCompared)
}

func (l *roundLoop) step(ctx context.Context) error {
	before := l.succeeded.Load()
	switch {
	case !time.Now().Before(l.due):
		l.runRound(ctx)
	case l.awaitsDatabases():
		_, err := l.reach(ctx)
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
	if !l.first() {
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
	} else if p, ok := l.config.Records.(Pinger); ok && p.Ping(ctx) != nil {
		return false
	}
	failed := l.failedTurn.Load()
	return failed == nil || failed.End(ctx, 0, "") == nil
}

// tryDeniedEvery is how often a missing permission is tried.
const tryDeniedEvery = 2 * recheckEvery

// permitted reports whether a key that was denied the sums may read them by now.
func (l *roundLoop) permitted(ctx context.Context) bool {
	records, ok := l.config.Records.(interface{ TrySummaries(context.Context) error })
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
	log := l.config.Logger
	next := 1
	switch {
	case err == nil:
		l.hurried = false
	case errors.As(err, new(machine.RowErrors)): // the other items must not wait longer for it
		log.Error("reconcile: the database refuses to change some items", "error", err)
	case errors.Is(err, ErrNotCompared): // trying again costs no request
		log.Error("reconcile: nothing is confirmed or corrected", "error", err, "retrying", true,
			"problem", "unverified.sums")
	default:
		level := slog.LevelError
		if l.backoff > 1 { // the log has the first failure, and weir status the latest
			level = slog.LevelDebug
		} else if errors.Is(err, ErrDenied) { // may be intended
			level = slog.LevelWarn
		}
		wait = time.Duration(l.backoff) * l.config.Interval
		next = min(2*l.backoff, maxPause)
		log.Log(ctx, level, "reconcile: round failed; results so far are saved", "error", err, "retry_in", wait,
			"problem", "unverified.sums")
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
	defer func(ctx context.Context) { err = errors.Join(err, r.updateGauges(ctx)) }(ctx)
	if !r.first() {
		return r.config.Interval, r.overdue(ctx)
	}
	ctx, cancel := r.bound(ctx)
	defer cancel()
	if r.config.OnlyInDoubt {
		if any, err := r.hasDuplicates(ctx); err != nil || !any {
			return r.config.Interval, err
		}
	}
	taken, err := r.rounds(r.config.DB).Take(ctx, nil)
	if err != nil {
		return r.config.Interval, machine.Wrap("start a round", err)
	}
	if taken.Mine {
		if err = r.round(ctx); err != nil {
			r.metrics.failed.Inc()
			r.failedTurn.Store(&taken)
		} else {
			r.metrics.done.Inc()
			r.succeeded.Add(1)
		}
	}
	return min(taken.Wait, r.config.Interval), err
}

// half returns half of the budget. An odd request goes to each half in turn. The turns shift every 17 rounds, since a
// slow pace may give only every second round a request.
func (r *pass) half() int { return (r.budget + int((r.number+r.number/17)%2)) / 2 }

// round polls for error reports, and compares as many buckets as the budget allows, those that have waited longest
// first.
//
// ORDER: weir's accepted items are collected, then the provider is asked, then weir's own rows are read again. An item
// that may have reached the provider in between has left a trace by then, and its bucket is postponed.
func (r *Reconciler) round(ctx context.Context) error {
	usual, err := r.usualRequests(ctx)
	if err != nil {
		return err
	}
	number, budget, err := r.allowance().Round(ctx, r.config.Owner, r.config.Interval)
	if err != nil {
		return err
	}
	p, err := r.reach(ctx)
	if err != nil {
		return err
	}
	p.number = number
	p.budget = budget
	p.usual = usual
	// A daily round may have thousands of requests, and the items of so many series wouldn't fit into memory.
	forLost := p.half()
	if r.config.Daily {
		forLost = min(forLost, r.config.RequestsPerHour)
	}
	lost, err := p.compareLost(ctx, forLost)
	p.budget = max(budget-lost, 0)
	return errors.Join(err, p.compareItems(ctx), p.settleDeleted(ctx), p.settleUnknown(ctx))
}

// compareItems is the part of a round that begins with weir's items.
func (r *pass) compareItems(ctx context.Context) error {
	if r.config.OnlyInDoubt {
		buckets, requests, err := r.duplicated(ctx)
		if err != nil || len(requests) == 0 {
			return err
		}
		return r.compare(ctx, buckets, requests)
	}
	r.watchReporters(ctx)
	if r.config.Poll == nil {
		return r.compareWaiting(ctx)
	}
	// Half of the budget is for the sums.
	made, polling := r.config.Poll(ctx, r.atUsualPace().half())
	r.budget -= made
	r.usual -= made
	return errors.Join(polling, r.spend(ctx, made), r.compareWaiting(ctx))
}

// mostChoices is how often a round chooses its buckets, while it finds entries whose items have left them.
const mostChoices = 100

func (r *pass) compareWaiting(ctx context.Context) error {
	if err := r.sites[1:].each(func(d *site) error { return r.rounds(d.DB).Enrol(ctx) }); err != nil {
		return err
	}
	if err := r.each(func(d *site) error { return d.resolveReported(ctx) }); err != nil {
		return err
	}
	if err := r.each(func(d *site) error { return d.enterAccepted(ctx) }); err != nil {
		return err
	}
	compare := r.compareOldest
	if r.config.Daily {
		compare = r.compareDaily
	}
	compared := compare(ctx)
	tidied := r.each(func(d *site) error { return d.removeOld(ctx, r.number) })
	if compared != nil && !errors.As(compared, new(machine.RowErrors)) {
		return errors.Join(compared, tidied)
	}
	return errors.Join(compared, tidied, r.sites[1:].each(func(d *site) error {
		_, err := d.DB.Exec(ctx, noteRoundSQL, r.config.Exporter, r.config.Owner, r.config.Interval.Seconds(), float64(max(r.budget, 0)))
		return machine.Wrap("record the round", err)
	}))
}

// compareOldest compares one portion of the buckets, those that have waited longest.
func (r *pass) compareOldest(ctx context.Context) error {
	var buckets map[Key]*bucket
	var requests []request
	entries := map[*site][]int64{}
	for again, n := r.budget > 0, 0; again && n < mostChoices; n++ {
		chosen, candidates, err := r.choose(ctx)
		if err != nil {
			return err
		}
		buckets, again = map[Key]*bucket{}, false
		err = r.each(func(d *site) (err error) {
			var stale bool
			entries[d], stale, err = d.load(ctx, chosen, buckets)
			again = again || stale
			return err
		})
		if err != nil {
			return err
		}
		for k, b := range candidates {
			if b.drifted { // even if none of its items waits any more
				at(buckets, k)
			}
		}
		requests = slices.DeleteFunc(chosen, func(q request) bool { return keysIn(buckets, q) == nil })
	}
	compared := r.compare(ctx, buckets, requests)
	return errors.Join(compared, r.each(func(d *site) error { return d.removeFinished(ctx, entries[d]) }))
}

// compare asks the provider, and confirms or records what it finds.
func (r *pass) compare(ctx context.Context, buckets map[Key]*bucket, requests []request) error {
	_, err := r.compareWithin(ctx, buckets, requests, min(len(requests), r.budget))
	return err
}

// compareWithin is compare until so many requests are made. A sum may take several. It returns how many it has made.
func (r *pass) compareWithin(ctx context.Context, buckets map[Key]*bucket, requests []request, most int) (int, error) {
	ahead := min(len(requests), most) // spent ahead: another relay's round begins if this one outlasts the interval
	if err := r.spend(ctx, ahead); err != nil {
		return 0, err
	}
	responses, made, asking := r.ask(ctx, requests, most)
	if err := r.spend(ctx, made-ahead); err != nil {
		return made, errors.Join(asking, err)
	}
	findings, err := r.examine(ctx, buckets, responses, false)
	if err != nil {
		return made, errors.Join(asking, err)
	}
	searches, err := r.conclude(ctx, findings, made)
	return made + searches, errors.Join(asking, err)
}

// cleanupInterval is how many rounds lie between two removals of old buckets.
const cleanupInterval = 96

// removeOld removes what is too old to be compared again. An hour that differs waits for a person, and stays.
func (r *site) removeOld(ctx context.Context, round int64) error {
	if round%cleanupInterval != 0 {
		return nil
	}
	const agreed = `hour < now() - $2 * interval '1 second'
          AND NOT EXISTS (SELECT FROM weir.drifts d
                           WHERE (d.exporter, d.mode, d.meter, d.customer, d.hour) = (o.exporter, o.mode, o.meter, o.customer, o.hour)
                             AND d.resolved_at IS NULL)`
	for _, old := range []struct{ table, where string }{
		{"buckets", agreed},
		{"awaiting", beforeKeptSQL + ` AND (meter <> '' AND ` + agreed + ` OR ` + finishedSQL + `)`},
		{"drifts", `resolved_at < now() - $2 * interval '1 second'`},
		{"suspects", `settled_at < now() - $2 * interval '1 second'`},
	} {
		for removed := int64(cleanupPage); removed == cleanupPage; {
			tag, err := r.DB.Exec(ctx, fmt.Sprintf(removeOldSQL, old.table, old.where), r.config.Exporter, r.config.Keep.Seconds(), cleanupPage)
			if err != nil {
				return fmt.Errorf("remove old %s: %w", old.table, err)
			}
			removed = tag.RowsAffected()
		}
	}
	_, err := r.DB.Exec(ctx, `DELETE FROM weir.awaiting o WHERE id = ANY (ARRAY(SELECT id FROM `+unreadableSQL+`)) AND `+finishedSQL,
		r.config.Exporter, r.config.Records.Mode())
	return machine.Wrap("remove finished entries", err)
}

// beforeKeptSQL is the condition that an entry is at the head of weir.awaiting, where those are that no round compares any
// more: they are too old, or retention has removed their items.
const beforeKeptSQL = `id < coalesce((
       SELECT id
         FROM (SELECT id, oldest FROM weir.awaiting ORDER BY id OFFSET 0) a
        WHERE oldest > greatest(now() - $2 * interval '1 second', (SELECT max((unconfirmed ->> $1::text)::timestamptz) FROM weir.removals))
        LIMIT 1), 9223372036854775807)`

// cleanupPage is how many old rows one transaction removes.
const cleanupPage = 5000

const removeOldSQL = `
DELETE FROM weir.%[1]s
 WHERE ctid = ANY (ARRAY(SELECT ctid FROM weir.%[1]s o WHERE exporter = $1 AND %[2]s LIMIT $3 FOR UPDATE SKIP LOCKED))`
