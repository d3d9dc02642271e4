package relay

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/timeout"
)

// This file has the relay's audits, which count the items by state and find items that lack one of their two rows. The
// relays share this work, and coordinate it through weir.audits.

// keepCountsFor is how long after a metrics scrape a relay keeps its counts up to date. A relay that nobody scrapes
// doesn't query them.
const keepCountsFor = 10 * time.Minute

// copyCounts gets the counts by state for the metrics of a relay that doesn't read the WAL. It copies them from the
// checkpoint of the relay that does. If they aren't available there, it returns true: auditItems has to count.
func (r *Relay) copyCounts(ctx context.Context) (count bool) {
	if r.streaming() == nil || time.Since(time.Unix(r.scraped.Load(), 0)) > keepCountsFor {
		r.stateCounts.Store(nil)
		return false
	}
	if r.config.Replication == nil {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	// After an error, found is false, and auditItems counts instead.
	counts, found, _ := checkpoint.Live(ctx, r.config.Pool, r.config.Replication.Slot)
	if !found {
		return true
	}
	var lag time.Duration
	if r.config.ties().LeaderLag != nil {
		var err error
		if lag, err = r.config.ties().LeaderLag(ctx); err != nil {
			return true
		}
	}
	r.stateCounts.Store(&stateCounts{counts: counts, at: time.Now().Add(-lag)})
	return false
}

// auditItems continues the audit of all items, which the relays run together page by page, and publishes its result.
func (r *Relay) auditItems(ctx context.Context, rest time.Duration, count bool) error {
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	found, err := audit.Items(ctx, r.config.Pool, rest, count)
	defer r.audited.Store(err == nil)
	switch {
	case count && err != nil:
		r.stateCounts.Store(nil)
	case count && found.Counts != nil:
		r.stateCounts.Store(&stateCounts{counts: found.Counts, at: time.Now().Add(-found.Age)})
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if found.Incomplete != (audit.Incomplete{}) && r.incomplete == (HalvesStatus{}) {
		r.log.Warn("items lack their row in weir.outbox or in weir.deliveries",
			"never_sent", found.Unstaged, "nothing_to_send", found.Orphaned,
			"hint", "the triggers of weir.outbox didn't run for them: run weir mend", "problem", problem.Codes(delivery.Unstaged, delivery.Orphaned))
	}
	r.incomplete = HalvesStatus(found.Incomplete)
	return nil
}

// auditWait limits the time of an audit, which waits for the transactions that are running when it begins.
const auditWait = 10 * time.Minute

// Audit counts the items in the table as of one WAL position. It compares the result with the counts that the relay
// maintains from the WAL, and corrects those. Only the relay that reads the WAL can do this.
func (r *Relay) Audit(ctx context.Context) (checkpoint.AuditResult, error) {
	if r.stream == nil {
		return checkpoint.AuditResult{}, errors.New("relay: audit: this relay doesn't read the WAL, so it has no counts to audit")
	}
	ctx, cancel := context.WithTimeout(ctx, auditWait)
	defer cancel()
	return r.counter.Audit(ctx, r.config.Replication.URL)
}

// auditCounts audits the counts of the open items. It audits all counts only if there is a sign that they are wrong,
// because a full audit can't be split into pages: the counts from the WAL are exact for one WAL position, and only a
// single snapshot of the table can match them.
func (r *Relay) auditCounts(ctx context.Context) (checkpoint.AuditResult, error) {
	if view, _ := r.counter.Checkpoint(); !view.Inexact {
		bounded, cancel := context.WithTimeout(ctx, auditWait)
		defer cancel()
		if f, err := r.counter.AuditOpen(bounded, r.config.Replication.URL); err != nil || f.Drift == 0 {
			return f, err
		}
	}
	return r.Audit(ctx)
}

// auditInterval is the time between audits of the state counts, each of which reads the open items.
const auditInterval = 6 * time.Hour

// recount returns the job that calls auditCounts every auditInterval, and soon after the counts have become inexact.
// The argument says how often the job tests whether an audit is due.
func (r *Relay) recount(every time.Duration) job.Job {
	rest := auditInterval
	scan := audit.Scan{Kind: "counts/" + r.config.Replication.Slot, First: rest, Least: rest, Most: rest, Run: func(ctx context.Context) (any, error) {
		f, err := r.auditCounts(ctx)
		if f.Drift != 0 {
			r.log.Error("state counts corrected", "drift", f.Drift, "at", f.LSN, "was", f.Tracked.Nested(), "now", f.Counted.Nested(),
				"problem", delivery.CountsDrift.Code)
		} else if err == nil {
			r.log.Info("state counts audited", "at", f.LSN)
		}
		return map[string]int64{"drift": f.Drift}, err
	}}
	var err error
	return job.Job{
		Name:    "audit/counts",
		Problem: job.Overdue,
		Shared:  true,
		Failure: "state counts not audited",
		First:   every,
		Every:   every,
		Within:  auditWait + timeout.Statement,
		Run: func(ctx context.Context) error {
			view, ok := r.counter.Checkpoint()
			if !ok || r.streaming() != nil {
				return job.ErrNotDue
			}
			made := true
			if view.Inexact || errors.Is(err, checkpoint.ErrInterrupted) {
				err = scan.Make(ctx, r.config.Pool)
			} else {
				made, err = scan.Try(ctx, r.config.Pool, time.Now(), 0)
			}
			if err == nil && !made || errors.Is(err, checkpoint.ErrInterrupted) {
				return job.ErrNotDue
			}
			return err
		},
	}
}
