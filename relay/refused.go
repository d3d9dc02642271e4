package relay

import (
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/machine"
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
func (l *lane) claimPart(ctx context.Context, store *machine.Store, p *part[schedule.Wake]) (claimed, error) {
	ctx, cancel := context.WithTimeout(ctx, statementTimeout)
	defer cancel()
	began := time.Now()
	c, missing, failure := l.take(p.rows, func(ids []int64) (items []machine.Item, err error) {
		err = store.Try(ctx, p.patience(), func(s *machine.Store) (err error) { items, err = s.Claim(ctx, l.claimer(), ids); return err })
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
	l.unclaimed.tried(p, left, machine.Wrap("it can't be sent", failure), began, time.Now())
	if l.peers != nil && l.unclaimed.explain(ctx, l.peers.db, time.Now()) {
		l.tellRefused()
	}
	if err != nil {
		return c, err
	}
	switch {
	case len(left) > 0 && p.tries > 1 && left[0].ID > l.newestClaimed && !errors.Is(failure, machine.ErrUnchanged):
		l.claimsRefused = true // nothing shows that the claim of any other item would work
		l.trouble.failed(l.log, l.name, StepClaim, "items were not claimed", failure)
	case l.unclaimed.story() == nil:
		l.claimsRefused = false
	}
	return c, l.lookUp(ctx, missing, false)
}

// writePart settles a part of the sieve. While an outcome is refused, the lane keeps the item's lease, so that no relay
// sends it again.
func (l *lane) writePart(ctx context.Context, p *part[settlement]) {
	began := time.Now()
	store, batch := l.ofHome(p.rows)
	var left []settlement
	var failure error
	if len(batch) > 0 {
		var err error
		left, failure, err = l.tryWrite(ctx, store, batch, false, func(ctx context.Context, do func(context.Context, *machine.Store) error) error {
			return store.Try(ctx, p.patience(), func(s *machine.Store) error { return do(ctx, s) })
		})
		if err != nil {
			left, failure = batch, err
			wait(ctx, refusedFirst)
		}
	}
	l.unwritten.tried(p, left, machine.Wrap("its outcome can't be written", failure), began, time.Now())
	l.observers.emit(settleEnded{p.rows, left, began})
	if len(left) < len(p.rows) {
		for _, s := range p.rows {
			if !l.unwritten.holds(s.item.ID) { // claims have dropped its wakes meanwhile
				l.queue.Wake(schedule.Wake{ID: s.item.ID})
			}
		}
		l.wakeSuccessors(ctx, batch)
		l.flow.Free()
	}
	if len(left) > 0 && len(p.rows) == 1 && time.Since(p.renewed) > l.store.Policy().Lease/4 {
		p.renewed = time.Now()
		ctx, cancel := context.WithTimeout(ctx, statementTimeout)
		defer cancel()
		// If this is refused too, so is most likely another relay's claim.
		_ = store.Try(ctx, machine.Patience{Statement: partTimeout, Lock: partLock}, func(s *machine.Store) error {
			return s.Renew(ctx, claims(left), l.store.Policy().Lease+2*refusedLongest)
		})
	}
	if l.peers != nil && l.unwritten.explain(ctx, l.peers.db, time.Now()) {
		l.tellRefused()
	}
}

// tellRefused reports the rows that the database refuses: as a trouble, and to weir.relays, where weir doctor reads it.
func (l *lane) tellRefused() {
	l.telling.Lock()
	defer l.telling.Unlock()
	before := l.trouble.fails(l.name, StepRow)
	err := errors.Join(l.unwritten.story(), l.unclaimed.story())
	if err != nil {
		l.trouble.failed(l.log, l.name, StepRow, "the database refuses to change some items", err)
	} else {
		l.trouble.works(l.log, l.name, StepRow)
	}
	if before != (err != nil) {
		l.peers.hurry()
	}
}
