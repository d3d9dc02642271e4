// Package joblease decides which of a database's relays does a periodic task.
//
// Each task has a column that says when it is next due, by the database's clock. The relay that moves that time forward
// holds the task's lease, and the new time is its fencing token. If the relay dies, the task is due again at that time.
// Relays of earlier releases use the same columns.
//
// The lease only avoids duplicate work: a task must be correct even if two relays do it at once. So taking a lease
// doesn't wait for its commit to be flushed.
package joblease

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// DB is a pool of connections.
type DB = fetch.Writer

// table is a table with a row for each task. key names its key column. row is the part of an INSERT that adds the task
// with the key $1, due after the interval $2.
type table struct{ name, key, row string }

var (
	audits = table{name: "weir.audits", key: "kind", row: `(kind, next_at) SELECT $1::text, now() + $2::interval`}
	lanes  = table{name: "weir.reconcilers", key: "exporter",
		row: `(exporter, owner, passes, reads, next_pass_at) SELECT $1::text, '', 0, 0, now() + $2::interval`}
)

// Column says where the leases of one kind of task are stored.
type Column struct {
	table
	due      string
	progress string // the column in which the task keeps JSON, if Take reads it
	longer   string // an expression that lengthens the lease, if any
}

// The kinds of tasks. For Scan, Periods and Packs, Task.Key is a value of weir.audits.kind. For the others, it is a lane.
var (
	// A scan that crashes its relay must not crash the next relay at once. So its lease lasts at least as long as its
	// last result is old, up to an hour.
	Scan     = Column{table: audits, due: "next_at", longer: `least(now() - coalesce(at, now()), '1 hour')`}
	Periods  = Column{table: audits, due: "next_at", progress: "result"}
	Packs    = Column{table: audits, due: "next_at", progress: "result"}
	Sums     = Column{table: lanes, due: "next_pass_at"}
	OldItems = Column{table: lanes, due: "clearing_until"}
	Invoices = Column{table: lanes, due: "invoices_next_at", progress: "invoices_progress"}
)

// Task is a periodic task that one relay at a time should do.
type Task struct {
	DB     DB
	Column Column
	Key    string
	// Lease is how long the other relays wait after one has taken the lease, unless that relay ends it earlier.
	Lease time.Duration
	// Longest is the longest pause between runs that the settings allow, if that exceeds Lease. A due time even further
	// ahead counts as due now: the task's interval was lowered, or the clock was set back.
	Longest time.Duration
	// First is the delay before the task's first run in a database.
	First time.Duration
}

// Lease is the result of Take. Mine reports whether this relay got the lease.
type Lease struct {
	Mine bool
	Now  time.Time     // by the database's clock
	Wait time.Duration // until the lease ends, or the task is due

	task  Task
	fence time.Time
}

const enrolSQL = `
INSERT INTO %[1]s %[3]s
  FROM set_config('synchronous_commit', 'off', true)
 WHERE NOT EXISTS (SELECT FROM %[1]s WHERE %[2]s = $1::text)
    ON CONFLICT DO NOTHING`

// Enrol makes sure that the task has its row.
func (t Task) Enrol(ctx context.Context) error {
	_, err := t.DB.Exec(ctx, fmt.Sprintf(enrolSQL, t.Column.name, t.Column.key, t.Column.row), t.Key, t.First)
	return err
}

const takeSQL = `
WITH taken AS (
    UPDATE %[1]s
       SET %[3]s = now() + greatest($2::interval, %[4]s)
     WHERE %[2]s = $1
       AND (%[3]s BETWEEN clock_timestamp() AND clock_timestamp() + $3::interval) IS NOT TRUE
 RETURNING %[3]s AS fence, %[5]s::text AS progress
)
SELECT fence IS NOT NULL, now(), coalesce(fence, %[3]s, now()), progress
  FROM set_config('synchronous_commit', 'off', true), %[1]s
  LEFT JOIN taken ON true
 WHERE %[2]s = $1`

// answerWait is how long Take still waits for the database after its context has ended.
const answerWait = time.Second

// Take takes the lease if the task is due. It then reads the saved JSON, if there is any, into progress.
//
// The server may run a statement that its client has given up on, and nobody would then do the task for a whole lease.
// So if ctx ends meanwhile, Take waits for the answer, and releases the lease.
func (t Task) Take(ctx context.Context, progress any) (Lease, error) {
	if err := ctx.Err(); err != nil {
		return Lease{}, err
	}
	asking, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		defer crash.End()
		time.AfterFunc(answerWait, cancel)
	})
	defer stop()

	lease, err := t.take(asking, progress)
	if ctx.Err() == nil {
		return lease, err
	}
	if lease.Mine {
		_ = lease.End(ctx, 0, "") // if this fails, the lease expires
	}
	return Lease{}, fmt.Errorf("take the job's lease: %w", ctx.Err())
}

func (t Task) take(ctx context.Context, progress any) (Lease, error) {
	c := t.Column
	sql := fmt.Sprintf(takeSQL, c.name, c.key, c.due, cmp.Or(c.longer, "NULL"), cmp.Or(c.progress, "NULL"))
	lease := Lease{task: t}
	var saved []byte
	take := func() error {
		return fetch.Rows(ctx, t.DB, "take the job's lease", sql, t.Key, t.Lease, max(t.Lease, t.Longest)).
			One(&lease.Mine, &lease.Now, &lease.fence, &saved)
	}
	err := take()
	if errors.Is(err, pgx.ErrNoRows) {
		if err = t.Enrol(ctx); err == nil {
			err = take()
		}
	}
	if err == nil && saved != nil {
		err = json.Unmarshal(saved, progress)
	}
	lease.Wait = max(0, lease.fence.Sub(lease.Now))
	return lease, err
}

// Save makes the assignments in also, as End does, but keeps the lease.
func (l Lease) Save(ctx context.Context, also string, args ...any) error {
	return l.End(ctx, l.fence.Sub(l.Now), also, args...)
}

// End releases the lease, even if ctx has ended. The task is next due after rest, counted from when the lease was taken.
// End does nothing if another relay has taken over. also is appended to the UPDATE's SET list, so it is empty or begins
// with a comma. Its arguments begin at $4.
func (l Lease) End(ctx context.Context, rest time.Duration, also string, args ...any) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	c := l.task.Column
	sql := fmt.Sprintf(`UPDATE %[1]s SET %[3]s = $3 %[4]s WHERE %[2]s = $1 AND %[3]s = $2`, c.name, c.key, c.due, also)
	_, err := l.task.DB.Exec(ctx, sql, append([]any{l.task.Key, l.fence, l.Now.Add(rest)}, args...)...)
	return err
}
