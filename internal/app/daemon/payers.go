package daemon

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// followPayers adds what copies the application's view of customers, and what stands in for a learner of periods in
// the lanes that have none. Call it after keepCalendar.
func (w *work) followPayers(counter *count.Counter) {
	c := w.Settings
	unread := slices.Collect(maps.Keys(c.Lanes))
	for _, l := range w.learners {
		unread = slices.DeleteFunc(unread, func(lane string) bool { return lane == l.Lane })
	}
	mirror := newMirror(c, w.Pool)
	if mirror != nil {
		if !w.with.Once {
			mirror.Wake = make(chan struct{}, 1)
		}
		counter.Prepare = mirror.Prepare
		counter.Prepared = mirror.Prepared
		w.jobs = append(w.jobs, job.Job{
			Name:    "payers",
			Failure: "weir can't update from usage.customers_from which customer pays for each tenant",
			FoundAs: payers.ViewFails,
			Problem: job.Overdue,
			Bills:   true,
			Shared:  true,
			Every:   time.Minute,
			Wake:    mirror.Wake,
			Least:   2 * time.Second,
			Run:     mirror.Run,
		})
	}
	if len(unread) > 0 {
		w.jobs = append(w.jobs, job.Job{
			Name:    "payers/unread",
			Failure: "the usage of tenants that have just got a customer isn't sent yet",
			Problem: job.Overdue,
			Bills:   true,
			Shared:  true,
			Every:   time.Minute,
			Run:     func(ctx context.Context) error { return readPayers(ctx, w.Pool, nil, unread) },
		})
	}
	once := func(ctx context.Context) error { return readPayers(ctx, w.Pool, mirror, unread) }
	w.enqueue = slices.Insert(w.enqueue, 0, once) // before periods are learnt
}

// newMirror returns nil without usage.customers_from.
func newMirror(c *config.Config, db periods.DB) *payers.Mirror {
	if c.Usage.CustomersView() == "" {
		return nil
	}
	mirror := &payers.Mirror{DB: db, View: c.Usage.CustomersView(), Meters: slices.Collect(maps.Keys(c.Usage.Meters))}
	for _, m := range c.Usage.Meters {
		if !slices.Contains(mirror.Lanes, m.Lane) {
			mirror.Lanes = append(mirror.Lanes, m.Lane)
		}
	}
	slices.Sort(mirror.Lanes) // they are part of the digests that relays share
	return mirror
}

// readPayers copies the view, if there is one, and lets the rows alone decide who pays in the unread lanes.
func readPayers(ctx context.Context, db periods.DB, mirror *payers.Mirror, unread []string) (err error) {
	if mirror != nil {
		err = mirror.Copy(ctx)
	}
	for _, lane := range unread {
		err = errors.Join(err, periods.DoWithout(ctx, db, lane))
	}
	return err
}
