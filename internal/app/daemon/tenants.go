package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/usage/count"
)

// listedCounter counts in one of several databases, and compares their names and tenants.
type listedCounter struct {
	*count.Counter
	all []count.Listed
	// every is the time between comparisons; 0: another database's relay compares.
	every time.Duration
}

// A tenant's first item waits for a comparison. Without tenants to compare, only a database that is new to the list does.
const (
	tenantsEvery = 3 * time.Second
	namesEvery   = time.Minute
	perDatabase  = 50 * time.Millisecond // limits the connections a second
	checkWithin  = 10 * time.Second      // for each step in each database: longer than a cut
)

func (s *stripeLanes) listed(counter *count.Counter) *listedCounter {
	c := &listedCounter{Counter: counter}
	for _, d := range s.all {
		c.all = append(c.all, count.Listed{Label: d.Label, DB: d.Pool})
	}
	if s.config.First() {
		c.every = namesEvery
		for _, m := range s.config.Usage.Meters {
			if m.Aggregate == "max" || m.Aggregate == "unique" || m.Aggregate == "last" || m.Aggregate == "time_weighted" {
				c.every = tenantsEvery
			}
		}
	}
	return c
}

// Run counts and compares until ctx ends.
func (c *listedCounter) Run(ctx context.Context) {
	var beside crash.Group
	if c.every > 0 {
		beside.Go(func() { job.Run(ctx, c.Logger, c.comparison()) })
	}
	c.Counter.Run(ctx)
	beside.Wait()
}

// comparison returns the job that compares the databases.
func (c *listedCounter) comparison() job.Job {
	spread := &count.Spread{All: c.all, Patience: checkWithin}
	var pause time.Duration
	return job.Job{
		Failure: "not all databases can be compared, so new tenants wait with their meters of max, unique, last and " +
			"time_weighted, and thresholds see only their own database",
		Pause: func() time.Duration { return max(pause, time.Duration(len(c.all))*perDatabase) },
		Run: func(ctx context.Context) error {
			thresholds, err := spread.Check(ctx)
			pause = c.every
			if err != nil || thresholds {
				pause = tenantsEvery
			}
			return err
		},
	}
}

// Once counts, and compares before it emits the rest, in whichever database: no other relay may be running.
func (c *listedCounter) Once(ctx context.Context) error {
	err := c.Counter.Once(ctx)
	if c.every > 0 {
		if compared, failed := (&count.Spread{All: c.all, Patience: checkWithin}).Once(ctx); compared {
			err = errors.Join(failed, c.Counter.Once(ctx))
		}
	}
	if waits, failed := count.Unchecked(ctx, c.DB); failed != nil || !waits {
		return errors.Join(err, failed)
	}
	return errors.Join(count.Check(ctx, c.all, checkWithin), c.Counter.Once(ctx))
}
