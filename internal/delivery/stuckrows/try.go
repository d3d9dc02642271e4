package stuckrows

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Patience limits each statement of a Try.
type Patience struct{ Statement, Lock time.Duration }

// Try runs do in a transaction of its own, or in a savepoint if db is a transaction. A statement that hangs fails, and
// deferred constraints and triggers run with their statements. If db can't begin a transaction, do gets db itself.
func Try(ctx context.Context, db fetch.Writer, p Patience, do func(fetch.Writer) error) error {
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

// These are the limits of Each: for all rows together, and for a part of them after that has failed.
var (
	Usual        = Patience{Statement: 5 * time.Second, Lock: 2 * time.Second}
	partPatience = Patience{Statement: time.Second, Lock: 20 * time.Millisecond}
)
