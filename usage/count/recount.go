package count

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

var recountSQL = statement("recount", variables{"keep": "$1::float8"})

// Recount makes maxima and unique keys exact in the periods whose start was learnt too late, as far as their rows are
// still there. keep is Counter.Keep. If there is such a period, it reads all of weir.usage once, beside the cuts.
func Recount(ctx context.Context, db DB, keep time.Duration) error {
	return machine.Wrap("recount periods", pgx.BeginTxFunc(ctx, db, pgx.TxOptions{}, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, `SET LOCAL lock_timeout = '2s'; SET LOCAL jit = off`)
		if err == nil {
			_, err = tx.Exec(ctx, recountSQL, keep.Seconds())
		}
		return err
	}))
}
