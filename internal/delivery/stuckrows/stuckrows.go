// Package stuckrows keeps one row that the database refuses to change, or that somebody keeps locked, from failing the
// others. It also names such rows for people.
package stuckrows

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// A statement about many rows fails as a whole if one row fails: by a constraint, a trigger or a lock. weir doesn't ask
// what the error means, since a trigger may raise any. If the same statement works for no rows, the fault is with its
// rows, and they are halved until each that fails is alone.

// Each calls do for rows, in a Try. If that fails, it calls do for parts of them, so that a row that fails costs only
// itself. It returns the results of the calls that took effect, also with an error. do must work for no rows.
//
// Errors: RowErrors, after all other rows are done; Refused finds them later. Any other error is about the statement
// or the connection.
func Each[T, R any](ctx context.Context, db fetch.Writer, rows []T, id func(T) int64, do func(fetch.Writer, []T) (R, error)) (done []R, err error) {
	var refused RowErrors
	for parts, patience := [][]T{rows}, Usual; len(parts) > 0; patience = partPatience {
		part := parts[0]
		parts = parts[1:]
		var result R
		failure := Try(ctx, db, patience, func(db fetch.Writer) (err error) { result, err = do(db, part); return err })
		if failure == nil {
			done = append(done, result)
			continue
		}
		if len(part) == 0 || Try(ctx, db, Usual, func(db fetch.Writer) error { _, err := do(db, nil); return err }) != nil {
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
