package pass

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// errKilled is what a cut sees whose relay or connection is gone.
var errKilled = errors.New("killed")

// broken is a DB whose connections break when kill says so: before a step of a cut, or after it, when its result is
// lost. It can also send other SQL than it is given.
type broken struct {
	store.DB
	kill    func(step int, after bool) bool
	rewrite func(sql string) string
	options func(pgx.TxOptions) pgx.TxOptions
	steps   atomic.Int64 // of the latest transaction
}

func (b *broken) BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error) {
	if b.options != nil {
		options = b.options(options)
	}
	tx, err := b.DB.BeginTx(ctx, options)
	b.steps.Store(0)
	return &brokenTx{Tx: tx, db: b}, err
}

type brokenTx struct {
	pgx.Tx
	db          *broken
	dead, ended bool
	inner       bool // a savepoint: the transaction goes on after it
}

// Begin begins a savepoint, which breaks as the transaction does.
func (t *brokenTx) Begin(ctx context.Context) (pgx.Tx, error) {
	inner, err := t.Tx.Begin(ctx)
	return &brokenTx{Tx: inner, db: t.db, inner: true}, err
}

// step runs do as a step of the transaction, and cuts the connection where the DB says so.
func (t *brokenTx) step(ctx context.Context, do func() error) error {
	n := int(t.db.steps.Add(1))
	for _, after := range []bool{false, true} {
		if t.dead {
			return errKilled
		}
		if after {
			if err := do(); err != nil {
				return err
			}
		}
		if t.db.kill != nil && t.db.kill(n, after) {
			t.dead = true
			if !t.ended {
				_ = t.Tx.Conn().Close(ctx) // the server rolls back
			}
		}
	}
	if t.dead {
		return errKilled
	}
	return nil
}

func (t *brokenTx) sql(sql string) string {
	if t.db.rewrite != nil {
		return t.db.rewrite(sql)
	}
	return sql
}

func (t *brokenTx) Exec(ctx context.Context, sql string, args ...any) (tag pgconn.CommandTag, err error) {
	err = t.step(ctx, func() (err error) {
		tag, err = t.Tx.Exec(ctx, t.sql(sql), args...)
		return err
	})
	return tag, err
}

// Query is a step that ends once the statement is sent. If the connection is cut then, the rows can't be read.
func (t *brokenTx) Query(ctx context.Context, sql string, args ...any) (rows pgx.Rows, err error) {
	err = t.step(ctx, func() (err error) {
		rows, err = t.Tx.Query(ctx, t.sql(sql), args...)
		return err
	})
	if err != nil && rows != nil {
		rows.Close()
	}
	return rows, err
}

// SendBatch is one step, which ends like that of Query.
func (t *brokenTx) SendBatch(ctx context.Context, batch *pgx.Batch) (results pgx.BatchResults) {
	for _, q := range batch.QueuedQueries {
		q.SQL = t.sql(q.SQL)
	}
	err := t.step(ctx, func() error {
		results = t.Tx.SendBatch(ctx, batch)
		return nil
	})
	if err == nil {
		return results
	}
	if results != nil {
		_ = results.Close()
	}
	return pgx.FailedBatchResults(batch, err)
}

type scanned func(into ...any) error

func (s scanned) Scan(into ...any) error { return s(into...) }

func (t *brokenTx) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	return scanned(func(into ...any) error {
		return t.step(ctx, func() error { return t.Tx.QueryRow(ctx, t.sql(sql), args...).Scan(into...) })
	})
}

func (t *brokenTx) Commit(ctx context.Context) error {
	return t.step(ctx, func() error {
		t.ended = !t.inner
		return t.Tx.Commit(ctx)
	})
}

func (t *brokenTx) Rollback(ctx context.Context) error {
	if t.dead { // the pool takes the connection back, and finds it closed
		_ = t.Tx.Rollback(ctx)
		return errKilled
	}
	return t.Tx.Rollback(ctx)
}

// replacing returns a rewrite that replaces old, and counts how often it was there.
func replacing(old, new string, found *atomic.Int64) func(string) string {
	return func(sql string) string {
		if strings.Contains(sql, old) {
			found.Add(1)
		}
		return strings.ReplaceAll(sql, old, new)
	}
}
