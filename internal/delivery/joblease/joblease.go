// Package joblease decides which of a database's relays does a periodic task.
//
// A turn is a column that says when the task is due, by the database's clock. The relay that moves that time forward
// has the turn, and the new time is its fence. If the relay dies, the task is due again then. Relays of earlier
// releases move the same columns.
//
// A turn only saves work. A task must be right even if two relays do it at once, so no turn waits for its commit to be
// flushed.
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

// table has a row for each key. row is the start of the INSERT of key $1, which is due after $2.
type table struct{ name, key, row string }

var (
	audits = table{name: "weir.audits", key: "kind", row: `(kind, next_at) SELECT $1::text, now() + $2::interval`}
	lanes  = table{name: "weir.reconcilers", key: "exporter",
		row: `(exporter, owner, passes, reads, next_pass_at) SELECT $1::text, '', 0, 0, now() + $2::interval`}
)

// Column is where the turns of one kind of task are kept.
type Column struct {
	table
	due      string
	progress string // the column in which the task keeps JSON, if Take reads it
	longer   string // an expression that lengthens the lease, if any
}

// The columns. The key of a scan, of periods or of packs is a kind of audit, and that of the others a lane.
var (
	// A scan that kills its relay must not kill the next at once: it waits for as long as its last result is old.
	Scan     = Column{table: audits, due: "next_at", longer: `least(now() - coalesce(at, now()), '1 hour')`}
	Periods  = Column{table: audits, due: "next_at", progress: "result"}
	Packs    = Column{table: audits, due: "next_at", progress: "result"}
	Sums     = Column{table: lanes, due: "next_pass_at"}
	OldItems = Column{table: lanes, due: "clearing_until"}
	Invoices = Column{table: lanes, due: "invoices_next_at", progress: "invoices_progress"}
)

// Task is what relays take turns at.
type Task struct {
	DB     DB
	Column Column
	Key    string
	// Lease is how long the other relays wait after a turn is taken, unless it ends earlier.
	Lease time.Duration
	// Longest is the longest rest that the settings allow, if that exceeds Lease. A task that is due later still is due
	// at once: its interval was lowered, or the clock was set back.
	Longest time.Duration
	// First is how long an audit waits in a database that has never had it.
	First time.Duration
}

// Lease is the result of Take.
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

// Take takes the turn if the task is due. It then reads the saved JSON, if there is any, into progress.
//
// The server may run a statement that its client has given up on, and nobody would then do the task for a whole lease.
// So if ctx ends meanwhile, Take waits for the answer, and gives the turn back.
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

	turn, err := t.take(asking, progress)
	if ctx.Err() == nil {
		return turn, err
	}
	if turn.Mine {
		_ = turn.End(ctx, 0, "") // if this fails, the lease expires
	}
	return Lease{}, fmt.Errorf("take the turn: %w", ctx.Err())
}

func (t Task) take(ctx context.Context, progress any) (Lease, error) {
	c := t.Column
	sql := fmt.Sprintf(takeSQL, c.name, c.key, c.due, cmp.Or(c.longer, "NULL"), cmp.Or(c.progress, "NULL"))
	turn := Lease{task: t}
	var saved []byte
	take := func() error {
		return fetch.Rows(ctx, t.DB, "take the turn", sql, t.Key, t.Lease, max(t.Lease, t.Longest)).
			One(&turn.Mine, &turn.Now, &turn.fence, &saved)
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
	turn.Wait = max(0, turn.fence.Sub(turn.Now))
	return turn, err
}

// Save is End for a turn that goes on.
func (t Lease) Save(ctx context.Context, also string, args ...any) error {
	return t.End(ctx, t.fence.Sub(t.Now), also, args...)
}

// End makes the task due after a rest, counted from the start of the turn, even if ctx has ended. It does nothing if
// another relay has taken over. also continues the list of assignments, and its arguments begin at $4.
func (t Lease) End(ctx context.Context, rest time.Duration, also string, args ...any) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	c := t.task.Column
	sql := fmt.Sprintf(`UPDATE %[1]s SET %[3]s = $3 %[4]s WHERE %[2]s = $1 AND %[3]s = $2`, c.name, c.key, c.due, also)
	_, err := t.task.DB.Exec(ctx, sql, append([]any{t.task.Key, t.fence, t.Now.Add(rest)}, args...)...)
	return err
}
