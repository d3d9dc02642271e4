package store

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Pipeline is a transaction that puts statements off until an answer is needed, and then sends them in one round trip.
//
//	tx.Command("plan", `SET LOCAL enable_sort = on`)
//	tx.Queue("count", countSQL, tenant).Scan(&rows)
//	err := tx.Await(ctx)
//
// Statements run in the order of the calls: Exec, Query, QueryRow, Begin and Commit first send what is queued. The server
// doesn't wait for the relay to judge an answer. So a statement that must not run after a bad one needs an Await before it.
//
// Invariant: nothing commits unless the answer to each queued statement has been read, and was good. After a bad one,
// every call returns its error, until the Try ends in which that statement was queued.
type Pipeline struct {
	pgx.Tx
	wire   *Wire
	queue  []*Queued
	failed error
	depth  int // of calls of Try
}

// Begin begins a pipelined transaction, which adds its round trips to wire.
func Begin(ctx context.Context, db DB, options pgx.TxOptions, wire *Wire) (*Pipeline, error) {
	began := time.Now()
	tx, err := db.BeginTx(ctx, options)
	if err != nil {
		return nil, err
	}
	wire.AddSince(began)
	return &Pipeline{Tx: tx, wire: wire}, nil
}

// Queued is a statement that hasn't been sent yet. Unless one of its methods is called, any answer but an error is good.
type Queued struct {
	step      string // begins its errors
	sql       string
	args      []any
	isCommand bool
	read      func(rows pgx.Rows, err error) error
}

// Queue puts off a statement. If args begin with a pgx.QueryExecMode, as for a text that changes each time, the statement
// takes a round trip of its own.
func (t *Pipeline) Queue(step, sql string, args ...any) *Queued {
	q := &Queued{step: step, sql: sql, args: args}
	q.Check(func(pgconn.CommandTag) error { return nil })
	t.queue = append(t.queue, q)
	return q
}

// Command puts off commands whose answers nobody waits for, such as SET. They are separated by semicolons, and have none
// in a literal.
func (t *Pipeline) Command(step, commands string) {
	for sql := range strings.SplitSeq(commands, ";") {
		t.Queue(step, sql).isCommand = true
	}
}

// Read has read judge the answer, which may be an error.
func (q *Queued) Read(read func(fetch.Result) error) {
	q.read = func(rows pgx.Rows, err error) error { return read(fetch.Of(q.step, rows, err)) }
}

// Scan has the only row read into columns.
func (q *Queued) Scan(columns ...any) {
	q.Read(func(answer fetch.Result) error { return answer.One(columns...) })
}

// Check has check judge what the statement has done, unless it has failed.
func (q *Queued) Check(check func(pgconn.CommandTag) error) {
	q.read = func(rows pgx.Rows, err error) error {
		if err == nil {
			rows.Close()
			err = rows.Err()
		}
		if err == nil {
			err = check(rows.CommandTag())
		}
		return fetch.Wrap(q.step, err)
	}
}

// Changes has the statement fail with ErrSkipped if it changes fewer rows.
func (q *Queued) Changes(rows int) {
	q.Check(func(tag pgconn.CommandTag) error {
		if tag.RowsAffected() < int64(rows) {
			return ErrSkipped
		}
		return nil
	})
}

// Await reads the answers to all queued statements, and returns the first error. If only commands are queued, they stay.
func (t *Pipeline) Await(ctx context.Context) error {
	if slices.ContainsFunc(t.queue, func(q *Queued) bool { return !q.isCommand }) {
		return t.send(ctx)
	}
	return t.failed
}

// Try runs do in a savepoint, and reads the answers to what do has queued. After an error, all that do has done is taken
// back, and the transaction can go on. Await earlier statements first: Try would return their error too, which stays.
func (t *Pipeline) Try(ctx context.Context, do func() error) error {
	t.depth++
	defer func() { t.depth-- }()
	savepoint := "SAVEPOINT try_" + strconv.Itoa(t.depth)
	entered := false
	enter := t.Queue("savepoint", savepoint)
	enter.isCommand = true
	enter.Check(func(pgconn.CommandTag) error {
		entered = true
		return nil
	})

	err := do()
	if t.failed == nil {
		_ = t.send(ctx) // sets t.failed
	}
	if t.failed != nil {
		err = t.failed // it has come first, whatever do has made of it
	}
	if err == nil {
		t.Command("release a savepoint", "RELEASE "+savepoint)
		return nil
	}
	if entered {
		t.queue = nil
		t.failed = nil
		_, undoing := t.Exec(ctx, "ROLLBACK TO "+savepoint+"; RELEASE "+savepoint)
		t.failed = fetch.Wrap("return to a savepoint", undoing)
	}
	return err
}

// send sends all that is queued, and reads the answers until one is bad.
func (t *Pipeline) send(ctx context.Context) error {
	for len(t.queue) > 0 && t.failed == nil {
		trip := t.nextTrip()
		began := time.Now()
		var refused error
		if len(trip) == 1 {
			t.failed, refused = trip[0].answer(t.Tx.Query(ctx, trip[0].sql, trip[0].args...))
		} else {
			t.failed, refused = t.sendBatch(ctx, trip)
		}
		t.wire.AddSince(began)
		t.notePrepared(trip, refused == nil)
	}
	return t.failed
}

// nextTrip takes the statements from the queue that can be sent together.
//
// The driver has the server parse all new statements of a batch before any runs. Parsing takes the transaction's snapshot,
// and may wait for a lock or fail: before the settings, locks and savepoints that were meant to come first. So a statement
// that is new to its connection begins a batch.
func (t *Pipeline) nextTrip() []*Queued {
	prepared := t.prepared()
	n := 1
	for n < len(t.queue) && !t.queue[0].hasOwnMode() {
		if next := t.queue[n]; next.hasOwnMode() || !next.isCommand && !prepared[next.sql] {
			break
		}
		n++
	}
	trip := t.queue[:n]
	t.queue = t.queue[n:]
	return trip
}

func (q *Queued) hasOwnMode() bool {
	if len(q.args) == 0 {
		return false
	}
	_, is := q.args[0].(pgx.QueryExecMode)
	return is
}

// preparedKey is the key under which a connection keeps the statements that a pipeline has run in its usual mode.
const preparedKey = "weir: pipelined"

func (t *Pipeline) prepared() map[string]bool {
	data := t.Conn().PgConn().CustomData()
	prepared, _ := data[preparedKey].(map[string]bool)
	if prepared == nil {
		prepared = map[string]bool{}
		data[preparedKey] = prepared
	}
	return prepared
}

// notePrepared follows the driver's cache, which drops all statements of a batch that has failed.
func (t *Pipeline) notePrepared(trip []*Queued, ran bool) {
	prepared := t.prepared()
	for _, q := range trip {
		if ran && !q.hasOwnMode() {
			prepared[q.sql] = true
		} else {
			delete(prepared, q.sql)
		}
	}
}

// sendBatch returns the verdict on the first bad answer, and the driver's own error.
func (t *Pipeline) sendBatch(ctx context.Context, trip []*Queued) (verdict, refused error) {
	batch := &pgx.Batch{}
	for _, q := range trip {
		batch.Queue(q.sql, q.args...)
	}
	results := t.Tx.SendBatch(ctx, batch)
	for _, q := range trip {
		if verdict, _ = q.answer(results.Query()); verdict != nil {
			return verdict, results.Close()
		}
	}
	refused = results.Close()
	return fetch.Wrap(trip[len(trip)-1].step, refused), refused
}

// answer judges a result, and also returns the driver's own error. That counts even if the statement's reader ignores it.
func (q *Queued) answer(rows pgx.Rows, err error) (verdict, refused error) {
	verdict = q.read(rows, err)
	if err == nil {
		rows.Close()
		err = rows.Err()
	}
	if verdict == nil {
		verdict = fetch.Wrap(q.step, err)
	}
	return verdict, err
}

// Exec runs a statement now.
func (t *Pipeline) Exec(ctx context.Context, sql string, args ...any) (pgconn.CommandTag, error) {
	if err := t.send(ctx); err != nil {
		return pgconn.CommandTag{}, err
	}
	defer t.wire.AddSince(time.Now())
	return t.Tx.Exec(ctx, sql, args...)
}

// Query runs a statement now. It returns before the round trip has ended, so all of that counts as work.
func (t *Pipeline) Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error) {
	if err := t.send(ctx); err != nil {
		return nil, err
	}
	return t.Tx.Query(ctx, sql, args...)
}

// QueryRow runs a statement when its row is scanned.
func (t *Pipeline) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	return scanner(func(columns ...any) error {
		if err := t.send(ctx); err != nil {
			return err
		}
		defer t.wire.AddSince(time.Now())
		return t.Tx.QueryRow(ctx, sql, args...).Scan(columns...)
	})
}

type scanner func(columns ...any) error

func (s scanner) Scan(columns ...any) error { return s(columns...) }

// Begin begins a savepoint that isn't pipelined. Try takes two round trips less.
func (t *Pipeline) Begin(ctx context.Context) (pgx.Tx, error) {
	if err := t.send(ctx); err != nil {
		return nil, err
	}
	return t.Tx.Begin(ctx)
}

// Commit reads all answers, and commits only if they are good. So it never shares a round trip with a statement.
func (t *Pipeline) Commit(ctx context.Context) error {
	if err := t.send(ctx); err != nil {
		return err
	}
	defer t.wire.AddSince(time.Now())
	return fetch.Wrap("commit", t.Tx.Commit(ctx))
}

// Rollback ends the transaction, without sending what is queued.
func (t *Pipeline) Rollback(ctx context.Context) error {
	t.queue = nil
	defer t.wire.AddSince(time.Now())
	return t.Tx.Rollback(ctx)
}
