package relay

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/due"
	"github.com/weir-relay/weir/internal/delivery/sieve"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// This file decides when items that couldn't be claimed are set aside in the sieve (see refusedRows), and retries their
// claims from there.

// claimSieving is what a claimer remembers about rows that the database may refuse.
type claimSieving struct {
	skippedSince    map[int64]time.Time // when a claim first skipped an item that was due
	sweepFailed     time.Time           // when a sweep last failed because of its rows
	lastWasPart     bool                // the latest claim was of a part of the sieve
	newestClaimed   int64               // the highest id claimed so far
	newestIsRefused bool                // the database refuses to claim an item with a higher id
}

// claimed records a claim that has returned items.
func (s *claimSieving) claimed(items []machine.Item) {
	s.newestClaimed = max(s.newestClaimed, items[len(items)-1].ID)
	s.newestIsRefused = false
}

// mustClaimByID reports whether claims have to list their items by id, so that they can leave out the refused rows.
func (c *claimer) mustClaimByID(now time.Time) bool {
	return c.refused.any() || now.Sub(c.sieving.sweepFailed) < sieve.WaryFor
}

// rowsAreAtFault reports whether a claim has failed because of its rows, which is so if a claim of no rows succeeds.
func (c *claimer) rowsAreAtFault(ctx context.Context, store *machine.Store) bool {
	if ctx.Err() != nil { // perhaps a row hangs, and the statement couldn't be cancelled
		c.sieving.sweepFailed = time.Now()
		c.refused.unclaimed.Beware(c.sieving.sweepFailed)
		return false
	}
	_, err := store.Claim(ctx, c.claimant(), []int64{})
	return err == nil
}

// skippedFor is how long claims may skip a due item, for example because its row is locked, before it goes into the
// sieve.
const skippedFor = time.Second

// siftSkipped moves the items that claims keep skipping from missing to the sieve. found has the status of the missing
// items. It returns found without the moved ones.
func (c *claimer) siftSkipped(missing map[int64]due.Wake, found []machine.ItemStatus) []machine.ItemStatus {
	now := time.Now()
	if c.sieving.skippedSince == nil || len(c.sieving.skippedSince) > 2*due.Bound {
		c.sieving.skippedSince = map[int64]time.Time{}
	}
	skippedSince := c.sieving.skippedSince
	var wakes []due.Wake
	found = slices.DeleteFunc(found, func(s machine.ItemStatus) bool {
		first, known := skippedSince[s.ID]
		switch {
		case !s.State.Open() || s.Behind || s.DueIn > 0:
		case !known:
			skippedSince[s.ID] = now
		case now.Sub(first) >= skippedFor:
			wakes = append(wakes, missing[s.ID])
			delete(missing, s.ID)
			delete(skippedSince, s.ID)
			return true
		}
		return false
	})
	c.refused.unclaimed.Add(wakes, now)
	return found
}

// nextPart returns the group of at most n items from the sieve to claim now, or nil. These claims alternate with
// ordinary ones.
func (c *claimer) nextPart(n int) *sieve.Part[due.Wake] {
	var part *sieve.Part[due.Wake]
	if !c.sieving.lastWasPart && n > 0 {
		part = c.refused.unclaimed.Next(n, time.Now())
	}
	c.sieving.lastWasPart = part != nil
	return part
}

// claimPart retries the claim of a group of items from the sieve, and tells the sieve which of them are still
// unclaimed.
func (c *claimer) claimPart(ctx context.Context, store *machine.Store, part *sieve.Part[due.Wake]) (claimed, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	began := time.Now()
	got, missing, failure := c.take(part.Rows, func(ids []int64) (items []machine.Item, err error) {
		patience := part.Patience()
		err = store.Try(ctx, patience.Statement, patience.Lock, func(s *machine.Store) (err error) {
			items, err = s.Claim(ctx, c.claimant(), ids)
			return err
		})
		return items, err
	})
	if failure == nil {
		failure = stuckrows.ErrUnchanged
	}
	var left []due.Wake
	err := c.due.ReadDue(ctx, store, missing, func(_ *machine.Item, w due.Wake) { left = append(left, w) })
	// The sweep that follows a failed claim will find these items.
	if err != nil {
		left = nil
	}
	unclaimed := c.refused.unclaimed
	unclaimed.Tried(part, left, fetch.Wrap("it can't be sent", failure), began, time.Now())
	if c.peers != nil && unclaimed.Explain(ctx, c.config.Pool, time.Now()) {
		c.reportRefused()
	}
	if err != nil {
		return got, err
	}
	failedAgain := len(left) > 0 && part.Tries > 1 && !errors.Is(failure, stuckrows.ErrUnchanged)
	switch {
	// No newer item has been claimed, so the database may be refusing all claims, not only these.
	case failedAgain && left[0].ID > c.sieving.newestClaimed:
		c.sieving.newestIsRefused = true
		c.trouble.failed(c.log, c.name, StepClaim, "items were not claimed", failure)
	case unclaimed.Story() == nil:
		c.sieving.newestIsRefused = false
	}
	return got, c.due.LookUp(ctx, missing, nil)
}
