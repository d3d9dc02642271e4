package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/databases"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// A tenant's first item waits for a comparison. Without tenants to compare, only a database that is new to the list does.
const (
	tenantsEvery = 3 * time.Second
	namesEvery   = time.Minute
	perDatabase  = 50 * time.Millisecond // limits the connections a second
	checkWithin  = 10 * time.Second      // for each step in each database: longer than a cut
)

// compareTenants adds the comparison of the names and tenants of several databases, if this is the first. It returns
// what weir run --once calls to count.
func (w *work) compareTenants(counter *count.Counter) func(context.Context) error {
	spread := &databases.Spread{Patience: checkWithin}
	for _, d := range w.with.All {
		spread.All = append(spread.All, databases.Listed{Label: d.Label, DB: d.Pool})
	}
	if w.Settings.First() {
		w.jobs = append(w.jobs, w.comparison(spread))
	}
	// It compares before it emits the rest, in whichever database: no other relay may be running.
	return func(ctx context.Context) error {
		err := counter.Once(ctx)
		if w.Settings.First() {
			if compared, failed := spread.Once(ctx); compared {
				err = errors.Join(failed, counter.Once(ctx))
			}
		}
		if waits, failed := databases.Unchecked(ctx, w.Pool); failed != nil || !waits {
			return errors.Join(err, failed)
		}
		return errors.Join(databases.Check(ctx, spread.All, checkWithin), counter.Once(ctx))
	}
}

// comparison returns the job that compares the databases.
func (w *work) comparison(spread *databases.Spread) job.Job {
	every := namesEvery
	for _, m := range w.Settings.Usage.Meters {
		switch m.Aggregate {
		case "max", "unique", "last", "time_weighted":
			every = tenantsEvery
		}
	}
	var pause time.Duration
	return job.Job{
		Name:    "tenants",
		Problem: job.Overdue,
		Bills:   every == tenantsEvery,
		Failure: "not all databases can be compared. Until they can, new tenants' usage of max, unique, last and " +
			"time_weighted meters waits, and each threshold counts only the usage in its own database",
		Pause: func() time.Duration { return max(pause, time.Duration(len(spread.All))*perDatabase) },
		Run: func(ctx context.Context) error {
			thresholds, err := spread.Check(ctx)
			pause = every
			if err != nil || thresholds {
				pause = tenantsEvery
			}
			return err
		},
	}
}
