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

// Planning emit.sql takes far longer than running it for a few windows. By default, Postgres plans it for each of its
// first five runs in a session, and only then keeps a generic plan. With this setting, it keeps one from the start.
const (
	keepPlanSQL    = `SET LOCAL plan_cache_mode = force_generic_plan`
	choosePlansSQL = `SET LOCAL plan_cache_mode = auto`
)

// emit enqueues at most items items, and notes in done what it did and when the next window is due.
func emit(ctx context.Context, tx pgx.Tx, a aside, modes string, items int, done *Cut) error {
	if _, err := tx.Exec(ctx, emitPlanSQL); err != nil {
		return err
	}
	var next *time.Time
	readRemaining := func() error {
		return tx.QueryRow(ctx, a.in(remainingSQL), modes).Scan(&next, &done.More, &done.torn)
	}
	if err := readRemaining(); err != nil {
		return err
	}
	done.Items = 0
	done.Held = 0
	if done.More { // most passes only add to windows that aren't due yet
		found, err := emitDue(ctx, tx, a, modes, items, done)
		if err != nil {
			return err
		}
		if err := readRemaining(); err != nil {
			return err
		}
		done.More = done.More && found // others are locked
	}
	if next != nil {
		done.Next = *next
	}
	return nil
}

// emitDue runs emit.sql, and reports whether that has found a window that is due and isn't locked.
func emitDue(ctx context.Context, tx pgx.Tx, a aside, modes string, items int, done *Cut) (found bool, err error) {
	if _, err := tx.Exec(ctx, keepPlanSQL); err != nil {
		return false, err
	}
	var skipped bool
	var late []int64
	var since []time.Time
	if err := tx.QueryRow(ctx, a.in(emitSQL), modes, items).Scan(&done.Items, &done.Held, &found, &late, &since, &skipped); err != nil {
		return false, err
	}
	if skipped {
		return false, errSkipped
	}
	if _, err := tx.Exec(ctx, choosePlansSQL); err != nil {
		return false, err
	}
	return found, machine.Backdate(ctx, tx, late, since)
}
