package relay

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// failClaims reports a failed claim and a failed sweep, as after a restart of Postgres.
func failClaims(t *testing.T, c *claimer) {
	failure := errors.New("the database system is shutting down")
	takeAWake(t, c)
	c.afterFailure(ended(t), 1, failure)
	if !c.due.Next(1, time.Now()).Page {
		t.Fatal("no sweep follows a failed claim")
	}
	c.afterFailure(ended(t), 1, failure)
}

// takeAWake makes the latest claim one by wakes.
func takeAWake(t *testing.T, c *claimer) {
	c.due.Wake(1)
	if len(c.due.Next(1, time.Now()).Wakes) != 1 {
		t.Fatal("it isn't the turn of the wakes")
	}
}

// ended returns a context with which nothing waits.
func ended(t *testing.T) context.Context {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

// claimsWork returns an error while a claim or a sweep counts as failing.
func claimsWork(c *claimer) error {
	if c.trouble.fails(c.name, StepSweep) || c.trouble.fails(c.name, StepClaim) {
		return fmt.Errorf("still reported: %v", c.trouble.list())
	}
	return nil
}

// A lane without room sweeps while it waits. That ends a failure too: the next sweep may be ten minutes away.
func TestSweepWithoutRoomEndsAFailure(t *testing.T) {
	for name, step := range map[string]claimStep{"idle": {}, "busy": {items: 1, more: true}} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			l := laneAlone(t, LaneConfig{Name: "stripe", Exporter: keyedProvider{newProvider()}}, machine.NewStore(db.Pool(), hasty()))
			c := l.claimer
			failClaims(t, c)
			takeAWake(t, c)
			c.afterClaim(ended(t), step)
			if !c.trouble.fails(c.name, StepSweep) {
				t.Fatal("the failure has ended before a sweep")
			}

			pgtest.Eventually(t, patience, func() bool {
				_, err := c.lookAhead(t.Context(), l.store)
				return err == nil && !c.due.State().Sweeping
			})
			takeAWake(t, c)
			c.afterClaim(ended(t), step)
			if err := claimsWork(c); err != nil {
				t.Error(err)
			}
		})
	}
}

// A lane that may not claim can't find out that claims work again, so it doesn't say that they fail.
func TestLaneThatMayNotClaimReportsNoFailedClaim(t *testing.T) {
	t.Run("paused", func(t *testing.T) {
		c := laneAlone(t, LaneConfig{Name: "stripe", Exporter: newProvider()}, machine.NewStore(nil, hasty())).claimer
		failClaims(t, c)
		c.pause.current.Store(&control.Pause{})
		c.awaitResume(ended(t))
		if err := claimsWork(c); err != nil {
			t.Error(err)
		}
	})
	t.Run("another relay sends", func(t *testing.T) {
		db := pgtest.Migrated(t)
		first := start(t, db.URL(), placed{newProvider(), map[string]string{"url": "a.example"}}, func(c *Config) { c.Owner = "a" })
		first.streams(t)
		second := build(t, db.URL(), placed{newProvider(), map[string]string{"url": "b.example"}}, func(c *Config) { c.Owner = "b" })
		c := second.lanes[0].claimer
		failClaims(t, c)
		second.run(t)
		pgtest.Eventually(t, patience, func() error { return claimsWork(c) })
	})
}
