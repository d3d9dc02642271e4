package queue

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count/balance"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/retention"
)

// Auditor reads in the background what takes too long for a page. The auditors of all relays take turns.
type Auditor struct {
	DB DB
	// Changes is monitor.Recorder.Changes. While it stands still, audits are rare.
	Changes func() int64
	// Settings has the slot, and the meters of raw usage. Without any, usage isn't audited.
	Settings *config.Config
}

const (
	longestRest = 12 * time.Hour
	idleRest    = 10 * time.Minute
	// alertsRest is the longest rest of an inspection that an alert waits for, to begin or to end.
	alertsRest  = 2 * time.Minute
	auditWithin = 30 * time.Minute
	// askEvery is how often a scan is asked whether it is due. Most times it knows without the database.
	askEvery = 2 * time.Second
)

// A relay looks for problems every LookBusy while items or usage move, and otherwise every LookIdle.
const (
	LookBusy = 15 * time.Second
	LookIdle = 90 * time.Second
)

func (a *Auditor) scans() []*audit.Scan {
	sources := func() []problem.Source { return Sources(a.DB, a.Settings, a.Settings.Replication.Slot) }
	problems := &audit.Scan{Kind: "problems", Least: LookBusy, Most: alertsRest, Idle: LookIdle}
	problems.Run = func(ctx context.Context) (any, error) { return problem.Find(ctx, Quick(sources())...), ctx.Err() }
	if len(a.Settings.Usage.Meters) == 0 {
		return []*audit.Scan{problems}
	}
	meters := &audit.Scan{Kind: "meters", Least: time.Minute, Most: longestRest, Idle: idleRest}
	meters.Run = func(ctx context.Context) (any, error) {
		began := time.Now()
		found := problem.Find(ctx, Slow(sources())...)
		paceAudit(meters, slices.ContainsFunc(found, problem.Case.Fails), time.Since(began))
		return found, ctx.Err()
	}
	events := map[string]string{}
	for name := range a.Settings.Usage.Meters {
		events[name] = a.Settings.Event(name)
	}
	usage := &audit.Scan{Kind: "usage", Least: 10 * time.Second, Most: longestRest, Idle: idleRest}
	usage.Run = func(ctx context.Context) (any, error) {
		began := time.Now()
		var result balance.Result
		err := pgx.BeginTxFunc(ctx, a.DB, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) (err error) {
			result, err = balance.Audit(ctx, tx, events)
			return err
		})
		paceAudit(usage, result.Rows > result.Placed, time.Since(began))
		return result, err
	}
	return []*audit.Scan{problems, meters, usage}
}

// paceAudit repeats a rare audit soon while its result raises an alert, so that the alert ends within minutes of the
// fix. Even then it rests ten times as long as it took, to spare the database.
func paceAudit(s *audit.Scan, alerting bool, took time.Duration) {
	s.Idle = idleRest
	s.Most = longestRest
	if alerting {
		s.Idle = LookIdle
		s.Most = max(alertsRest, 10*took)
	}
}

// Jobs returns the audits, and the removal of old rollups. They all hold lock.
func (a *Auditor) Jobs(lock *sync.Mutex) []job.Job {
	all := []job.Job{{
		Name:    "retention/rollups",
		Failure: "old data of the console's charts isn't removed",
		Problem: retention.Failing,
		Grace:   job.Never, // they are small
		First:   askEvery,
		Every:   time.Hour,
		Lock:    lock,
		Run: func(ctx context.Context) error {
			_, err := monitor.Prune(ctx, a.DB)
			return err
		},
	}}
	for _, s := range a.scans() {
		all = append(all, job.Job{
			Name:    "audit/" + s.Kind,
			Problem: job.Overdue,
			Shared:  true,
			Failure: "the background audit of " + s.Kind + " fails; delivery isn't affected",
			First:   askEvery,
			Every:   askEvery,
			Within:  auditWithin,
			Lock:    lock,
			Run: func(ctx context.Context) error {
				if made, err := s.Try(ctx, a.DB, time.Now(), a.Changes()); made || err != nil {
					return err
				}
				return job.ErrNotDue
			},
		})
	}
	return all
}

// Once makes the next audits now, whoever's turn it is.
func (a *Auditor) Once(ctx context.Context) error {
	for _, s := range a.scans() {
		if err := s.Make(ctx, a.DB); err != nil {
			return err
		}
	}
	return nil
}
