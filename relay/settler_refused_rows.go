package relay

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sieve"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
)

// This file retries the outcomes that the database has refused, which wait in the sieve (see refusedRows).

// maxUnwritten is how many outcomes the database may refuse before the lane stops claiming. The limit is needed
// because they are kept in memory.
const maxUnwritten = 50_000

// tooManyRefused reports whether the database refuses so many outcomes that the lane may claim no more.
func (s *settler) tooManyRefused() bool {
	unwritten, _ := s.refused.unwritten.Size()
	return unwritten >= maxUnwritten
}

// writeNextPart retries the next group of outcomes from the sieve, and reports whether one was due.
func (s *settler) writeNextPart(ctx context.Context) bool {
	if ctx.Err() != nil {
		return false
	}
	unwritten := s.refused.unwritten
	part := unwritten.Next(maxSettleBatch, time.Now())
	if part == nil {
		return false
	}
	began := time.Now()
	store, batch := s.forCurrentHistory(part.Rows)
	left, failure := s.tryPart(ctx, store, batch, part.Patience())
	unwritten.Tried(part, left, fetch.Wrap("its outcome can't be written", failure), began, time.Now())
	s.observers.emit(settleEnded{batch: part.Rows, waiting: left, began: began})
	if len(left) < len(part.Rows) {
		for _, one := range part.Rows {
			// While the item was in the sieve, claims discarded its wakes.
			if !unwritten.Holds(one.item.ID) {
				s.due.Wake(one.item.ID)
			}
		}
		s.wakeSuccessors(ctx, batch)
		s.flow.Free()
	}
	if len(left) > 0 && len(part.Rows) == 1 && time.Since(part.Renewed) > s.store.Policy().Lease/4 {
		part.Renewed = time.Now()
		s.renewLeases(ctx, store, left)
	}
	if s.peers != nil && unwritten.Explain(ctx, s.config.Pool, time.Now()) {
		s.reportRefused()
	}
	return true
}

// tryPart makes one try at writing a group of outcomes from the sieve. It returns those that remain unsaved, and why.
func (s *settler) tryPart(ctx context.Context, store *machine.Store, batch []settlement, patience stuckrows.Patience) (left []settlement, failure error) {
	if len(batch) == 0 {
		return nil, nil
	}
	left, failure, err := s.tryWrite(ctx, store, batch, false, func(ctx context.Context, do func(context.Context, *machine.Store) error) error {
		return store.Try(ctx, patience.Statement, patience.Lock, func(inTransaction *machine.Store) error { return do(ctx, inTransaction) })
	})
	if err != nil {
		wait(ctx, sieve.FirstPause)
		return batch, err
	}
	return left, failure
}

// renewLeases keeps the leases of items whose outcomes are refused, so that no relay sends them again.
func (s *settler) renewLeases(ctx context.Context, store *machine.Store, refused []settlement) {
	ctx, cancel := context.WithTimeout(ctx, timeout.Statement)
	defer cancel()
	patience := stuckrows.Patience{Statement: sieve.PartTimeout, Lock: sieve.LockTimeout}
	// Ignore errors: if the database refuses this update too, it will most likely refuse another relay's claim as well.
	_ = store.Try(ctx, patience.Statement, patience.Lock, func(inTransaction *machine.Store) error {
		return inTransaction.Renew(ctx, claims(refused), s.store.Policy().Lease+2*sieve.LongestPause)
	})
}

// giveUpRefused gives up the outcomes that are still in the sieve when the settler ends.
func (s *settler) giveUpRefused(ctx context.Context) {
	why := s.refused.unwritten.Refusals(1).Unwrap()
	if why == nil {
		why = ctx.Err()
	}
	left := s.refused.unwritten.Drain()
	s.giveUp(len(left), why)
	s.observers.emit(settleEnded{batch: left, began: time.Now()})
}
