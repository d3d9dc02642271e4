package pass

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file bills level × time.
//
//	weir.usage ── fold ──▶ weir.levels ── steps, accrue ──▶ weir.windows ── emit ──▶ weir.outbox
//
// Before them come rescue, for a meter that was unknown, and wake, for requests. Retention runs thin, and the audit weigh.
//
// A fold counts a row into its window like any other, but adds nothing to the total. It keeps the level, which makes the
// series due in weir.accruals. So does the end of a window, while the level isn't 0. The total is then computed whole,
// so the order in which levels arrive doesn't matter. From there on, the window is like one of a sum.
//
// If the meter has expire_after, a trigger of weir.levels follows each reading with a level of 0 at its end, and removes
// that when a newer reading comes in time. All else takes it for an ordinary level.
//
// While no relay has the meter in its settings, its series rest: they keep their stale_from, and aren't due. Any change
// of weir.meters wakes them.
//
// Invariant: before a series' stale_from, its windows of the last 35 days add up to level × time.

var (
	wakeSQL = statement("wake", nil)
	// A cut accrues so many windows that it takes well under a second. Other usage is counted between such cuts.
	stepsSQL  = statement("steps", store.Variables{"windows": "2000"})
	accrueSQL = statement("accrue", store.Variables{"series": "$1"})
)

// accrue gives the windows of due series their totals, and reports whether more series are due.
func accrue(ctx context.Context, tx *store.Pipeline, a store.Aside, w work) (more bool, err error) {
	if !w.levels {
		return false, nil
	}
	const step = "add up the usage of time_weighted meters"
	if w.flush {
		tx.Queue(step, a.In(wakeSQL), pgx.QueryExecModeSimpleProtocol)
	}
	dueSQL := `SELECT coalesce((` + a.In(emit.NextAccrualSQL) + `) <= now(), false)`
	tx.Queue(step, dueSQL).Scan(&more)
	if err := tx.Await(ctx); err != nil || !more {
		return false, err
	}
	defer func() { err = fetch.Wrap(step, err) }()
	var series string
	if err := tx.QueryRow(ctx, a.In(stepsSQL)).Scan(&series); err != nil {
		return false, err
	}
	var skipped bool
	if err := tx.QueryRow(ctx, accrueSQL, series).Scan(&skipped); err != nil {
		return false, err
	}
	if skipped {
		return false, store.ErrSkipped
	}
	err = tx.QueryRow(ctx, dueSQL).Scan(&more)
	return more, err
}

// rescue keeps the levels of the strays that a fold is about to place.
func rescue(ctx context.Context, tx pgx.Tx, source string, w work) error {
	if !w.levels || !w.strays {
		return nil
	}
	_, err := tx.Exec(ctx, statement("rescue", store.Variables{"source": "$1::text", "rows": store.WindowRowsSQL(source, store.CountedSQL)}), source)
	return fetch.Wrap("read the levels of a new meter", err)
}
