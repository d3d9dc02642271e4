package due

import (
	"context"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/due/arrivals"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/homewatch"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/machine"
)

// A relay that polls notices another history though no connection has broken, and sooner than the check of every minute.
func TestPollingNoticesAnotherHistory(t *testing.T) {
	for sign, alter := range map[string]func(previous *arrivals.Polled){
		"another server": func(previous *arrivals.Polled) { previous.Server++ },
		"a shorter WAL":  func(previous *arrivals.Polled) { previous.Position = math.MaxUint64 },
	} {
		t.Run(sign, func(t *testing.T) {
			db := pgtest.Migrated(t)
			pool := relaytest.Pool(t, db)
			lanes, l := newTestLane(pool, machine.BestEffort)
			looker := home.Looker{DB: pool, Name: "production", Horizon: machine.DefaultPolicy().Horizon}
			watch := homewatch.New(looker, l.config.Store, l.config.Log)
			lanes.config.Home = watch
			ctx, stop := context.WithCancel(t.Context())
			var checking sync.WaitGroup
			defer checking.Wait()
			defer stop()
			checking.Go(func() { job.Run(ctx, l.config.Log, watch.Job(func() bool { return false }, func(error) {})) })
			watch.Wait(ctx)
			o := newLookout(lanes, nil)
			previous, err := o.raiseStarts(ctx)
			if err != nil {
				t.Fatal(err)
			}
			alter(&previous)
			o.latest = previous

			db.Exec(t, `UPDATE weir.home SET name = 'staging'`) // which only a check finds
			o.poll(ctx)
			pgtest.Eventually(t, homewatch.Interval-10*time.Second, func() bool { return watch.Latest().Away })
		})
	}
}
