package count

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

var (
	splitSQL   = statement("split", variables{"keep": "$1::float8", "edges": "e.learnt IS NOT NULL"})
	recountSQL = statement("recount", variables{"keep": "$1::float8"})
)

// concernedSQL spares a database without learnt edges or moved tenants the other statements, which are dear to plan.
const concernedSQL = `
SELECT EXISTS (SELECT FROM weir.edges WHERE learnt IS NOT NULL AND at <= now()),
       EXISTS (SELECT FROM weir.tenants WHERE moved_at IS NOT NULL) OR EXISTS (SELECT FROM weir.tenants WHERE state = 'shared')`

// Recount reads the rows of the windows again that reach across an edge which was learnt too late, as far as those rows
// are still there. keep is Counter.Keep. It runs beside the cuts, and reads weir.usage only if there is such a window.
func Recount(ctx context.Context, db DB, keep time.Duration) error {
	run := func(sql string) error {
		return writing(ctx, db, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, `SET LOCAL lock_timeout = '2s'; SET LOCAL jit = off`)
			if err == nil {
				_, err = tx.Exec(ctx, sql, keep.Seconds())
			}
			return err
		})
	}
	var learnt, moved bool
	err := reading(ctx, db, func(tx pgx.Tx) error {
		return machine.Wrap("look for late edges", tx.QueryRow(ctx, concernedSQL).Scan(&learnt, &moved))
	})
	if moved {
		err = errors.Join(err, refoldMoved(ctx, db, keep))
	}
	if learnt {
		err = errors.Join(err, machine.Wrap("split windows", run(splitSQL)), machine.Wrap("recount periods", run(recountSQL)))
	}
	return err
}
