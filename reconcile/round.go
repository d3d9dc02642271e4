package reconcile

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// Run compares buckets with the provider's sums every interval (a round), unless another process does, until ctx ends.
func (r *Reconciler) Run(ctx context.Context) {
	pause := 1
	for {
		until, err := r.RunIfDue(ctx)
		if ctx.Err() != nil {
			return
		}
		r.fail(err)
		switch {
		case errors.As(err, new(machine.RowErrors)): // the other items must not wait longer for it
			r.config.Logger.Error("reconcile: the database refuses to change some items", "error", err)
			pause = 1
		case errors.Is(err, ErrNotCompared): // trying again costs no request
			r.config.Logger.Error("reconcile: nothing is confirmed or corrected", "error", err, "retrying", true)
			pause = 1
		case err != nil:
			level := slog.LevelError
			if errors.Is(err, ErrDenied) { // may be intended
				level = slog.LevelWarn
			}
			r.config.Logger.Log(ctx, level, "reconcile: round failed; results so far are saved", "error", err, "retry_in", time.Duration(pause)*r.config.Interval)
			until = time.Duration(pause) * r.config.Interval
			pause = min(2*pause, maxPause)
		default:
			pause = 1
		}
		next := time.Now().Add(until)
		for r.first() && errors.Is(err, ErrNotCompared) && time.Until(next) > reachEvery && wait.For(ctx, reachEvery) == nil {
			_, err = r.reach(ctx)
			r.fail(err)
		}
		if wait.For(ctx, time.Until(next)) != nil {
			return
		}
	}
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
	t, err := r.elect(ctx)
	if err != nil {
		return r.config.Interval, err
	}
	if t.mine {
		if err = r.round(ctx, t); err != nil {
			r.metrics.failed.Inc()
		} else {
			r.metrics.done.Inc()
		}
	}
	return t.wait, err
}

// round polls for error reports, and compares as many buckets as the budget allows, those that have waited longest
// first.
//
// ORDER: weir's accepted items are collected, then the provider is asked, then weir's own rows are read again. An item
// that may have reached the provider in between has left a trace by then, and its bucket is postponed.
func (r *Reconciler) round(ctx context.Context, t election) error {
	all, err := r.reach(ctx)
	if err != nil {
		return err
	}
	lost, err := r.compareLost(ctx, all, (t.budget+int(t.number%2))/2) // half of the budget; an odd request goes to each in turn
	t.budget = max(t.budget-lost, 0)
	return errors.Join(err, r.compareItems(ctx, t, all))
}

// compareItems is the part of a round that begins with weir's items.
func (r *Reconciler) compareItems(ctx context.Context, t election, all sites) error {
	if r.config.OnlyInDoubt {
		buckets, requests, err := r.duplicated(ctx, all)
		if err != nil || len(requests) == 0 {
			return err
		}
		return r.compare(ctx, t, all, buckets, requests)
	}
	r.watchReporters(ctx, all, t.number)
	if r.config.Poll == nil {
		return r.compareWaiting(ctx, t, all)
	}
	// Half of the budget is for the sums; an odd request goes to each in turn.
	made, polling := r.config.Poll(ctx, (t.budget+int(t.number%2))/2)
	t.budget -= made
	return errors.Join(polling, r.spend(ctx, made), r.compareWaiting(ctx, t, all))
}

// mostChoices is how often a round chooses its buckets, while it finds entries whose items have left them.
const mostChoices = 100

func (r *Reconciler) compareWaiting(ctx context.Context, t election, all sites) error {
	if err := all[1:].each(func(d *site) error { return r.enrol(ctx, d.DB) }); err != nil {
		return err
	}
	if err := all.each(func(d *site) error { return d.resolveReported(ctx) }); err != nil {
		return err
	}
	if err := all.each(func(d *site) error { return d.enterAccepted(ctx) }); err != nil {
		return err
	}
	var buckets map[Key]*bucket
	var requests []request
	entries := map[*site][]int64{}
	for again, n := t.budget > 0, 0; again && n < mostChoices; n++ {
		chosen, candidates, err := r.choose(ctx, all, t.budget)
		if err != nil {
			return err
		}
		buckets, again = map[Key]*bucket{}, false
		err = all.each(func(d *site) (err error) {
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
		requests = slices.DeleteFunc(chosen, func(q request) bool { return !q.covers(buckets) })
	}
	compared := r.compare(ctx, t, all, buckets, requests)
	tidied := all.each(func(d *site) error { return errors.Join(d.removeFinished(ctx, entries[d]), d.removeOld(ctx, t)) })
	if compared != nil && !errors.As(compared, new(machine.RowErrors)) {
		return errors.Join(compared, tidied)
	}
	return errors.Join(compared, tidied, all[1:].each(func(d *site) error {
		_, err := d.DB.Exec(ctx, noteRoundSQL, r.config.Exporter, r.config.Owner, r.config.Interval.Seconds(), float64(max(t.budget, 0)))
		return machine.Wrap("record the round", err)
	}))
}

// compare asks the provider, and confirms or records what it finds.
func (r *Reconciler) compare(ctx context.Context, t election, all sites, buckets map[Key]*bucket, requests []request) error {
	most := min(len(requests), t.budget) // spent ahead: another relay's round begins if this one outlasts the interval
	if err := r.spend(ctx, most); err != nil {
		return err
	}
	responses, made, asking := r.ask(ctx, requests, most)
	if err := r.spend(ctx, made-most); err != nil {
		return errors.Join(asking, err)
	}
	findings, err := r.examine(ctx, all, buckets, responses, false)
	if err != nil {
		return errors.Join(asking, err)
	}
	_, err = r.conclude(ctx, all, findings, made)
	return errors.Join(asking, err)
}

// cleanupInterval is how many rounds lie between two removals of old buckets.
const cleanupInterval = 96

// removeOld removes what is too old to be compared again. An hour that differs waits for a person, and stays.
func (r *site) removeOld(ctx context.Context, t election) error {
	if t.number%cleanupInterval != 0 {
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

// Among all relays of the database, the one that moves next_pass_at forward runs the round. The row also keeps the
// pace of the rounds: their budget refills with time, up to an hour's worth, so neither a restart nor another relay
// starts with a full one. It refills at $4 an hour, or so that the rest of the allowance ($5) lasts for $6 hours.
const electionSQL = `
INSERT INTO weir.reconcilers AS r (exporter, owner, next_pass_at, reads)
VALUES ($1, $2, clock_timestamp() + $3 * interval '1 second', greatest(1, $4 * $3 / 3600))
    ON CONFLICT (exporter) DO UPDATE
   SET owner = excluded.owner,
       passes = r.passes + 1,
       next_pass_at = excluded.next_pass_at,
       reads = least($4, r.reads + least($4, ` + leftSQL + ` / $6::float8) * extract(epoch FROM clock_timestamp() - r.reads_at) / 3600),
       reads_at = clock_timestamp()
 WHERE least(r.next_pass_at, r.reads_at + $3 * interval '1 second') <= clock_timestamp() -- the interval may have been lowered
RETURNING passes, least(floor(reads), ` + leftSQL + `, 1000000)::integer`

const leftSQL = `greatest(0, $5::bigint - ` + spentSQL + `)`

const waitSQL = `
SELECT extract(epoch FROM least(next_pass_at, reads_at + $2 * interval '1 second') - clock_timestamp())::float8
  FROM weir.reconcilers
 WHERE exporter = $1`

// election is the result of elect: a round that this reconciler runs, if mine; otherwise the time until the next one.
type election struct {
	mine   bool
	number int64
	budget int
	wait   time.Duration
}

func (r *Reconciler) elect(ctx context.Context) (t election, err error) {
	t.mine, t.wait = true, r.config.Interval
	err = r.config.DB.QueryRow(ctx, electionSQL, r.config.Exporter, r.config.Owner, r.config.Interval.Seconds(), float64(r.config.RequestsPerHour),
		r.config.Allowance, allowanceHours).
		Scan(&t.number, &t.budget)
	if errors.Is(err, pgx.ErrNoRows) {
		var seconds float64
		err = r.config.DB.QueryRow(ctx, waitSQL, r.config.Exporter, r.config.Interval.Seconds()).Scan(&seconds)
		t.mine, t.wait = false, min(max(time.Duration(seconds*float64(time.Second)), 0), r.config.Interval)
	}
	return t, machine.Wrap("start a round", err)
}
