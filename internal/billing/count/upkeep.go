package count

import (
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/job"
)

// This file makes partitions for later rows, and removes the rows and windows that have been kept long enough.

const (
	// extendEvery is how often a relay looks whether partitions run out. They are made for a day, but a surge of
	// transactions may use them up in a minute.
	extendEvery = 10 * time.Second
	// trimEvery is how often old usage is removed, and trimPause the time between the steps of that.
	trimEvery = 10 * time.Minute
	trimPause = time.Second
)

// extendSQL waits until half of the partitions are used, since Postgres reads the default one whenever it makes any.
// It returns whether it waits for a standby's answer.
const extendSQL = `
SELECT CASE WHEN count(*) < 12 THEN weir.extend_usage() IS NULL ELSE false END
  FROM weir.usage_partitions
 WHERE lo > pg_snapshot_xmax(pg_current_snapshot())`

// extend makes partitions. It runs between cuts: one that reads the default partition would keep it from its lock. So
// would a sum.
func (c *Counter) extend(ctx context.Context) {
	if time.Since(c.extended) < extendEvery && !c.asking || c.rounds().Summing() {
		return
	}
	c.asking = false
	err := store.Writing(ctx, c.DB, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, extendSQL).Scan(&c.asking)
	})
	if c.extendLock.first(err) {
		c.extended = time.Now()
		return
	}
	if err != nil && !c.short && ctx.Err() == nil {
		c.log().Warn("weir couldn't create new partitions of weir.usage; rows without a partition go into the default "+
			"one, and are still counted",
			"retry_in", extendEvery, "error", err)
	}
	c.extended, c.short = time.Now(), err != nil
}

// retain trims until ctx ends. It runs beside the cuts, since it reads all rows once more.
func (c *Counter) retain(ctx context.Context) { job.Run(ctx, c.log(), c.retention(trimPause)) }

// retention trims after a cut, at most every trimEvery.
func (c *Counter) retention(pause time.Duration) job.Job {
	var lock lockStreak
	run := func(ctx context.Context) error {
		err := c.trim(ctx, pause)
		if lock.first(err) {
			return job.ErrNotDue
		}
		return err
	}
	return job.Job{
		Name:    "retention/usage",
		Problem: job.Overdue,
		Run:     run,
		Failure: "weir couldn't remove old raw usage; trying again",
		First:   job.Never,
		Every:   job.Never,
		Wake:    c.cuts,
		Least:   trimEvery,
	}
}

// trimUsageSQL also keeps the rows that weir.settle_two_ways will need.
const trimUsageSQL = `
SELECT weir.trim_usage(greatest($1::text::interval, (SELECT now() - min(since) FROM weir.two_ways))) IS NOT NULL`

// trim compares the rows of full partitions with what was counted of them, and removes old partitions and windows.
func (c *Counter) trim(ctx context.Context, pause time.Duration) error {
	steps := func(sql string, keep time.Duration) error {
		return wait.Until(ctx, pause, func() (done bool, err error) {
			err = store.Writing(ctx, c.DB, func(tx pgx.Tx) error {
				return tx.QueryRow(ctx, sql, store.Seconds(keep)).Scan(&done)
			})
			return done, err
		})
	}
	var err error
	if c.Keep > 0 {
		err = steps(trimUsageSQL, c.Keep)
		c.survey(ctx)
	}
	if c.KeepWindows > 0 {
		err = errors.Join(err, steps(`SELECT weir.trim_windows($1::text::interval) = 0`, c.KeepWindows), thin(ctx, c.DB, c.KeepWindows, pause))
	}
	return err
}

var thinSQL = statement("thin", store.Variables{"keep": "$1"})

// thin removes the changes of level that are older than keep, in steps with a pause between them.
func thin(ctx context.Context, db store.DB, keep, pause time.Duration) error {
	return wait.Until(ctx, pause, func() (bool, error) {
		var series int
		err := pgx.BeginTxFunc(ctx, db, pgx.TxOptions{IsoLevel: pgx.RepeatableRead}, func(tx pgx.Tx) error {
			return tx.QueryRow(ctx, thinSQL, store.Seconds(keep)).Scan(&series)
		})
		if errors.Is(store.Busy(err), store.ErrBusy) { // a cut has changed one of the series: the next round takes it
			return true, nil
		}
		return series == 0, fetch.Wrap("remove old levels", err)
	})
}

// WaitsForStandby returns since when retention or new partitions wait for a reader on a standby, or
// zero if they haven't for a minute.
func WaitsForStandby(ctx context.Context, db store.Queryer) (since time.Time, err error) {
	err = db.QueryRow(ctx, `SELECT since FROM weir.standby_wait WHERE since < now() - interval '1 minute'`).Scan(&since)
	if errors.Is(err, pgx.ErrNoRows) {
		return time.Time{}, nil
	}
	return since, fetch.Wrap("look for a standby's readers", err)
}

// lockStreak remembers whether a task's latest try met a lock. Upkeep waits for locks only a tenth of a second, so it
// fails whenever another relay is making partitions, as when two start together. That needs nobody.
type lockStreak struct{ locked bool }

// first takes the result of a try, and reports whether it met a lock while the try before didn't.
func (s *lockStreak) first(err error) bool {
	before := s.locked
	s.locked = locks.IsLocked(err)
	return s.locked && !before
}
