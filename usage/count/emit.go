package count

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

// This file enqueues an item for each window that is due, with the usage that it has gained since its last item.

var emitSQL = statement("emit", variables{"modes": "$1", "items": "$2"})

// oursSQL excludes the windows that this relay's lanes can't send, since their keys are of the other mode. $1 has the
// lanes' modes. Such windows stay due, for a relay that can. So do those of tenants that are set aside.
const oursSQL = `NOT :aside AND meter NOT IN (SELECT m.meter FROM weir.meters m WHERE $1::text::jsonb ->> m.exporter <> m.mode)`

const nextAccrualSQL = `SELECT min(next_at) FROM weir.accruals WHERE next_at IS NOT NULL AND NOT :aside`

const nextSQL = `
SELECT least(min(next_at), (` + nextAccrualSQL + `)) AS next_at FROM weir.windows WHERE next_at IS NOT NULL AND ` + oursSQL

const remainingSQL = `
SELECT next_at, coalesce(next_at <= now(), false), EXISTS (SELECT FROM weir.windows WHERE torn_at IS NOT NULL)
  FROM (` + nextSQL + `) n`

// emit enqueues at most items items, and notes in done what it did and when the next window is due.
func emit(ctx context.Context, tx pgx.Tx, a aside, modes string, items int, done *Cut) error {
	if _, err := tx.Exec(ctx, emitPlanSQL); err != nil {
		return err
	}
	var any, skipped bool
	var late []int64
	var since []time.Time
	if err := tx.QueryRow(ctx, a.in(emitSQL), modes, items).Scan(&done.Items, &done.Held, &any, &late, &since, &skipped); err != nil {
		return err
	}
	if skipped {
		return errSkipped
	}
	if err := machine.Backdate(ctx, tx, late, since); err != nil {
		return err
	}
	var next *time.Time
	if err := tx.QueryRow(ctx, a.in(remainingSQL), modes).Scan(&next, &done.More, &done.torn); err != nil {
		return err
	}
	if next != nil {
		done.Next = *next
	}
	done.More = done.More && any // others are locked
	return nil
}
