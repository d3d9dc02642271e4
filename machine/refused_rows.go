package machine

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// This file lets a relay keep delivering when the database refuses to change some rows, or keeps them locked.

// Try runs do in a transaction of its own. In it, a statement fails if it runs for longer than statement, or waits for
// a lock for longer than lock.
func (s *Store) Try(ctx context.Context, statement, lock time.Duration, do func(*Store) error) error {
	return stuckrows.Try(ctx, s.db, stuckrows.Patience{Statement: statement, Lock: lock}, func(db DB) error { return do(s.on(db)) })
}

// SweepApart is like Sweep with after = 0, but skips the items whose claim the database refuses. It returns an error
// only if it could claim no item at all. That error may name the refused items.
func (s *Store) SweepApart(ctx context.Context, c Claimer, limit int) ([]Item, error) {
	items, err := s.Sweep(ctx, c, 0, limit)
	if pgerr.State(err) == "" {
		return items, err
	}
	var refused stuckrows.RowErrors
	for after := int64(0); len(items) < limit; {
		var ids []int64
		err = s.DueAfter(ctx, c, after, limit-len(items), func(it *Item) { ids, after = append(ids, it.ID), it.ID })
		if err != nil || len(ids) == 0 {
			break
		}
		parts, failure := stuckrows.Each(ctx, s.db, ids, func(id int64) int64 { return id }, func(db DB, ids []int64) ([]Item, error) {
			return s.on(db).Claim(ctx, c, ids)
		})
		items = append(items, slices.Concat(parts...)...)
		if err = refused.Keep(failure); err != nil {
			break
		}
	}
	if len(items) == 0 {
		return nil, refused.Or(err)
	}
	slices.SortFunc(items, func(a, b Item) int { return cmp.Compare(a.ID, b.ID) })
	return items, nil
}
