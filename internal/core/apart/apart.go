package machine

import (
	"cmp"
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// A statement about many rows fails as a whole if one row fails: by a constraint, a trigger or a lock. weir doesn't ask
// what the error means, since a trigger may raise any. If the same statement works for no rows, the fault is with its
// rows, and they are halved until each that fails is alone.

// Apart calls do for rows, in a Try. If that fails, it calls do for parts of them, so that a row that fails costs only
// itself. It returns the results of the calls that took effect, also with an error. do must work for no rows.
//
// Errors: RowErrors, after all other rows are done; Refused finds them later. Any other error is about the statement
// or the connection.
func Apart[T, R any](ctx context.Context, db DB, rows []T, id func(T) int64, do func(DB, []T) (R, error)) (done []R, err error) {
	var refused RowErrors
	for parts, patience := [][]T{rows}, wholePatience; len(parts) > 0; patience = partPatience {
		part := parts[0]
		parts = parts[1:]
		var result R
		failure := Try(ctx, db, patience, func(db DB) (err error) { result, err = do(db, part); return err })
		if failure == nil {
			done = append(done, result)
			continue
		}
		if len(part) == 0 || Try(ctx, db, wholePatience, func(db DB) error { _, err := do(db, nil); return err }) != nil {
			return done, failure
		}
		if half := len(part) / 2; half > 0 {
			parts = append(parts, part[:half], part[half:])
		} else {
			refused = append(refused, &RowError{ID: id(part[0]), Err: failure})
		}
	}
	if len(refused) == 0 {
		return done, nil
	}
	refused.Explain(ctx, db).record(ctx, db)
	return done, refused
}

// SweepApart is Sweep from the first item on, but passes over items whose claim the database refuses. It returns an
// error, such as RowErrors, only if it could claim no item.
func (s *Store) SweepApart(ctx context.Context, c Claimer, limit int) ([]Item, error) {
	items, err := s.Sweep(ctx, c, 0, limit)
	if pgerr.State(err) == "" {
		return items, err
	}
	var refused RowErrors
	for after := int64(0); len(items) < limit; {
		var ids []int64
		err = s.DueAfter(ctx, c, after, limit-len(items), func(it *Item) { ids, after = append(ids, it.ID), it.ID })
		if err != nil || len(ids) == 0 {
			break
		}
		parts, failure := Apart(ctx, s.db, ids, func(id int64) int64 { return id }, func(db DB, ids []int64) ([]Item, error) {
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
