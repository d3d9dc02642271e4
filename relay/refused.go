package relay

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/internal/sieve"
	"github.com/weir-relay/weir/relay/internal/timeout"
	"github.com/weir-relay/weir/relay/schedule"
)

// This file keeps rows that the database refuses from stopping a lane. The rows of a claim or settle that has failed go
// into a sieve, and no ordinary claim takes an item that is in one.
//
// The cause may be a constraint, a trigger or a lock. A statement that hangs for 3 to 5 seconds counts as failed. Only
// this item waits, and weir doctor names it with the cause. The relay keeps a refused outcome in memory and renews the
// item's lease. If it stops, the item is sent once more with the same identifier. With unwrittenMost refused outcomes,
// the lane stops claiming.

// claimPart claims a part of the sieve.
func (l *lane) claimPart(ctx context.Context, store *machine.Store, p *sieve.Part[schedule.Wake]) (claimed, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	began := time.Now()
	c, missing, failure := l.take(p.Rows, func(ids []int64) (items []machine.Item, err error) {
		err = store.Try(ctx, p.Patience(), func(s *machine.Store) (err error) { items, err = s.Claim(ctx, l.claimer(), ids); return err })
		return items, err
	})
	var left []schedule.Wake
	err := l.due(ctx, store, missing, func(_ *machine.Item, w schedule.Wake) { left = append(left, w) })
	if failure == nil {
		failure = machine.ErrUnchanged
	}
	if err != nil { // the sweep after a failed claim finds them
		left = nil
	}
	l.unclaimed.Tried(p, left, machine.Wrap("it can't be sent", failure), began, time.Now())
	if l.peers != nil && l.unclaimed.Explain(ctx, l.db, time.Now()) {
		l.tellRefused()
	}
	if err != nil {
		return c, err
	}
	switch {
	case len(left) > 0 && p.Tries > 1 && left[0].ID > l.newestClaimed && !errors.Is(failure, machine.ErrUnchanged):
		l.claimsRefused = true // nothing shows that the claim of any other item would work
		l.trouble.failed(l.log, l.name, StepClaim, "items were not claimed", failure)
	case l.unclaimed.Story() == nil:
		l.claimsRefused = false
	}
	return c, l.lookUp(ctx, missing, false)
}

// writePart settles a part of the sieve. While an outcome is refused, the lane keeps the item's lease, so that no relay
// sends it again.
func (l *lane) writePart(ctx context.Context, p *sieve.Part[settlement]) {
	began := time.Now()
	store, batch := l.ofHome(p.Rows)
	var left []settlement
	var failure error
	if len(batch) > 0 {
		var err error
		left, failure, err = l.tryWrite(ctx, store, batch, false, func(ctx context.Context, do func(context.Context, *machine.Store) error) error {
			return store.Try(ctx, p.Patience(), func(s *machine.Store) error { return do(ctx, s) })
		})
		if err != nil {
			left, failure = batch, err
			wait(ctx, sieve.FirstPause)
		}
	}
	l.unwritten.Tried(p, left, machine.Wrap("its outcome can't be written", failure), began, time.Now())
	l.observers.emit(settleEnded{p.Rows, left, began})
	if len(left) < len(p.Rows) {
		for _, s := range p.Rows {
			if !l.unwritten.Holds(s.item.ID) { // claims have dropped its wakes meanwhile
				l.queue.Wake(schedule.Wake{ID: s.item.ID})
			}
		}
		l.wakeSuccessors(ctx, batch)
		l.flow.Free()
	}
	if len(left) > 0 && len(p.Rows) == 1 && time.Since(p.Renewed) > l.store.Policy().Lease/4 {
		p.Renewed = time.Now()
		ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
		defer cancel()
		// If this is refused too, so is most likely another relay's claim.
		_ = store.Try(ctx, machine.Patience{Statement: sieve.PartTimeout, Lock: sieve.LockTimeout}, func(s *machine.Store) error {
			return s.Renew(ctx, claims(left), l.store.Policy().Lease+2*sieve.LongestPause)
		})
	}
	if l.peers != nil && l.unwritten.Explain(ctx, l.db, time.Now()) {
		l.tellRefused()
	}
}

// tellRefused reports the rows that the database refuses: as a trouble, and to weir.relays, where weir doctor reads it.
func (l *lane) tellRefused() {
	l.telling.Lock()
	defer l.telling.Unlock()
	before := l.trouble.fails(l.name, StepRow)
	err := errors.Join(l.unwritten.Story(), l.unclaimed.Story())
	if err != nil {
		l.trouble.failed(l.log, l.name, StepRow, "the database refuses to change some items", err)
	} else {
		l.trouble.works(l.log, l.name, StepRow)
	}
	if before != (err != nil) {
		l.peers.Hurry()
	}
}
