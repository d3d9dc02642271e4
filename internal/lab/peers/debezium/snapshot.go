package main

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
)

// The trial snapshot is one flow, which is divided into steps of equal length.
const (
	snapshotRate  = 500 // commits a second
	snapshotSteps = 24  // beside the snapshot
	marginSteps   = 3   // before it, and again after it
	allSteps      = snapshotSteps + 2*marginSteps
)

func snapshotTrialLength(snapshot time.Duration) time.Duration {
	return snapshot / snapshotSteps * allSteps
}

// curve has the median wait in each step, or 0 if nothing was committed in it.
type curve [allSteps]time.Duration

func curveOf(timeline []timedWait, step time.Duration) (c curve) {
	for i := range c {
		from := time.Duration(i) * step
		c[i] = medianWait(timeline, from, from+step)
	}
	return c
}

// medianWait returns the median wait of the items that were committed in [from, to), or 0.
func medianWait(timeline []timedWait, from, to time.Duration) time.Duration {
	var within []timedWait
	for _, item := range timeline {
		if item.committed >= from && item.committed < to {
			within = append(within, item)
		}
	}
	if len(within) == 0 {
		return 0
	}
	return flow{waits: sortedWaits(within)}.percentile(50)
}

// measureSnapshot keeps up a flow while another session holds a snapshot, as pg_dump does.
func (t *turn) measureSnapshot(ctx context.Context) error {
	step := t.snapshot / snapshotSteps
	margin := marginSteps * step
	f, err := t.flowDuring(ctx, snapshotRate, func(ctx context.Context) error {
		return errors.Join(wait.For(ctx, margin), t.holdSnapshot(ctx), wait.For(ctx, margin))
	})
	if err != nil {
		return err
	}
	end := margin + t.snapshot
	t.curves[t.arm] = curveOf(f.timeline, step)
	t.record("snapshot: p50 before it, ms", 1000*medianWait(f.timeline, 0, margin).Seconds())
	t.record("snapshot: p50 at its end, ms", 1000*medianWait(f.timeline, end-margin, end).Seconds())
	t.recordWaits("snapshot, whole trial", f)
	return t.vacuum(ctx)
}

func (t *turn) holdSnapshot(ctx context.Context) error {
	return pgx.BeginTxFunc(ctx, t.pool, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `SELECT 1`); err != nil {
			return err
		}
		return wait.For(ctx, t.snapshot)
	})
}
