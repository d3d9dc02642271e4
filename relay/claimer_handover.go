package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/handover"
	"github.com/weir-relay/weir/machine"
)

// weir run moves the rows of an application's own outbox table into weir.outbox. A claimer that has room and nothing to
// claim runs that statement, the move, itself, and claims the new items in the same transaction. That saves a commit
// and a round trip. Package handover passes the statement to the claimer.

// handoverPause is how long a lane accepts no move after one whose items it couldn't claim, for example because they
// must wait for earlier items in an ordered lane.
const handoverPause = 100 * time.Millisecond

// claimHandedOver runs the move that is on offer to the lane, if there is one, and claims the new items unless there
// are more than n. overflow may be nil.
func (c *claimer) claimHandedOver(ctx context.Context, store *machine.Store, n int, overflow *machine.Overflow) (claimed, error) {
	now := time.Now()
	if now.Before(c.noHandoverUntil) || c.refused.unclaimed.Wary(now) {
		return claimed{}, nil
	}
	job := c.handovers.Take()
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
		// Let the move and the claim run separately, which shows which of the two the database refuses.
		if pgerr.Refused(err) {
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
	c.handovers.Close()
	c.noHandoverUntil = time.Now().Add(handoverPause)
}
