package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/handover"
	"github.com/weir-relay/weir/machine"
)

// A claimer that has room and nothing to claim runs the move of an outbox table itself, and claims the new items before
// the commit. That saves them a commit and a round trip. Package handover brings the move here.

// handoverPause is how long a lane takes no move after one whose items it couldn't claim, as when they wait in their lines.
const handoverPause = 100 * time.Millisecond

// claimHandedOver runs the move that waits at the lane's desk, if there is one, and claims its items unless they are more
// than n. overflow may be nil.
func (c *claimer) claimHandedOver(ctx context.Context, store *machine.Store, n int, overflow *machine.Overflow) (claimed, error) {
	now := time.Now()
	if now.Before(c.noHandoverUntil) || c.refused.unclaimed.Wary(now) {
		return claimed{}, nil
	}
	job := c.desk.Take()
	if job == nil {
		return claimed{}, nil
	}
	claimant := c.claimantWithRuns()
	claimant.Routing.Overflow = overflow
	got := claimed{lease: c.newLease(), more: true}
	ctx = connect.Patient(ctx, false)
	err := c.hangs.run(ctx, store, false, func(ctx context.Context, s *machine.Store) (err error) {
		got.items, err = s.ClaimEnqueued(ctx, claimant, job.Enqueuing, n)
		return err
	})
	c.lost.note(got.items, err)
	if err != nil {
		c.pauseHandovers()
		if pgerr.Refused(err) { // apart, each of the two statements shows whether it is at fault
			job.End(handover.ErrNotRun)
			return claimed{more: true}, nil
		}
		job.End(err)
		return claimed{}, err
	}

	ids := job.IDs()
	if len(got.items) == 0 {
		if len(ids) > 0 {
			c.pauseHandovers()
		}
		c.due.Found(ids)
		job.End(nil)
		return got, nil
	}
	missing := c.due.FoundByClaim(ids, got.items)
	job.End(nil)
	got.swept = len(got.items)
	return got, c.putBack(ctx, store, claimant, missing)
}

func (c *claimer) pauseHandovers() {
	c.desk.Close()
	c.noHandoverUntil = time.Now().Add(handoverPause)
}
