package machine

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
)

// A statement about many rows fails as a whole if one row fails: by a constraint, a trigger or a lock. weir doesn't ask
// what the error means, since a trigger may raise any. If the same statement works for no rows, the fault is with its
// rows, and they are halved until each that fails is alone.

// Patience limits each statement of a Try.
type Patience struct{ Statement, Lock time.Duration }

// Try runs do in a transaction of its own, or in a savepoint if db is a transaction. A statement that hangs fails, and
// deferred constraints and triggers run with their statements. If db can't begin a transaction, do gets db itself.
func Try(ctx context.Context, db DB, p Patience, do func(DB) error) error {
	limits := fmt.Sprintf(`SET LOCAL statement_timeout = %d; SET LOCAL lock_timeout = %d; SET CONSTRAINTS ALL IMMEDIATE`,
		p.Statement.Milliseconds(), p.Lock.Milliseconds())
	limited := func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, limits); err != nil {
			return err
		}
		return do(tx)
	}
	switch db := db.(type) {
	case pgx.Tx:
		return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
			var statement, lock string // a savepoint that is released keeps its settings
			err := tx.QueryRow(ctx, `SELECT current_setting('statement_timeout'), current_setting('lock_timeout')`).Scan(&statement, &lock)
			if err == nil {
				err = limited(tx)
			}
			if err == nil {
				_, err = tx.Exec(ctx, `SELECT set_config('statement_timeout', $1, true), set_config('lock_timeout', $2, true)`, statement, lock)
			}
			return err
		})
	case interface {
		BeginTx(context.Context, pgx.TxOptions) (pgx.Tx, error)
	}:
		return pgx.BeginTxFunc(ctx, db, pgx.TxOptions{}, limited)
	case interface {
		Begin(context.Context) (pgx.Tx, error)
	}:
		return pgx.BeginFunc(ctx, db, limited)
	}
	return do(db)
}

// Try is the function Try, for the transitions of s.
func (s *Store) Try(ctx context.Context, p Patience, do func(*Store) error) error {
	return Try(ctx, s.db, p, func(db DB) error {
		other := *s
		other.db = db
		return do(&other)
	})
}

// These are the limits of Apart: for all rows together, and for a part of them after that has failed.
var (
	wholePatience = Patience{Statement: 5 * time.Second, Lock: 2 * time.Second}
	partPatience  = Patience{Statement: time.Second, Lock: 20 * time.Millisecond}
)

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
