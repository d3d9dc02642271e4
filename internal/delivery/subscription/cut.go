package subscription

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/cursor"
)

// Cut stages the new rows of a subscription, and enqueues the next page of staged rows, in one transaction. If there is
// nothing to do, it writes nothing.
//
// After an error nothing has changed, or everything has: if the connection broke during COMMIT.
func Cut(ctx context.Context, db DB, name string) (Result, error) {
	tx, err := begin(ctx, db)
	if err != nil {
		return Result{}, err
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // it has committed, or has nothing to keep
	if work, err := look(ctx, tx, name); errors.Is(err, errCopied) {
		return Result{}, errors.Join(err, latch(ctx, tx, name))
	} else if err != nil || !work {
		return Result{}, err
	}
	done, err := cut(ctx, tx, name, pageSize)
	if err == nil {
		err = tx.Commit(ctx)
	}
	if err != nil {
		return Result{}, err
	}
	return done, nil
}

// ErrBusy is returned by Cut if another relay is cutting, or somebody has locked the cursor. Try again later.
var ErrBusy = errors.New("another transaction has locked this subscription's row in weir.subscriptions")

// DB is a pool of connections to the primary.
type DB interface {
	BeginTx(ctx context.Context, options pgx.TxOptions) (pgx.Tx, error)
}

// Rehearse cuts as a relay does, but maps no rows, and rolls that back. It returns what would stop a relay.
func Rehearse(ctx context.Context, db DB, name string) error {
	tx, err := begin(ctx, db)
	if err != nil {
		return err
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // nothing is to be kept
	// A person waits for it.
	if _, err := tx.Exec(ctx, `SET LOCAL statement_timeout = '20s'`); err != nil {
		return err
	}
	if _, err := look(ctx, tx, name); err != nil {
		return err
	}
	if _, err := cut(ctx, tx, name, 0); !errors.Is(err, ErrBusy) {
		return err
	}
	return nil
}

// begin begins a transaction in which each statement takes its snapshot after its locks. With an older snapshot, a table
// that ALTER TABLE has rewritten would look empty.
func begin(ctx context.Context, db DB) (pgx.Tx, error) {
	tx, err := db.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.ReadCommitted})
	if err != nil {
		return nil, err
	}
	if _, err := tx.Exec(ctx, cursor.Settings); err != nil {
		return nil, errors.Join(err, tx.Rollback(context.WithoutCancel(ctx)))
	}
	return tx, nil
}

// look reports whether a cut has something to do.
func look(ctx context.Context, tx pgx.Tx, name string) (bool, error) {
	c, err := readCursor(ctx, tx, name)
	if err != nil {
		return false, err
	}
	behind, err := c.behind(ctx, tx)
	return behind || c.due, err
}

// cut does the work, after look. THE ORDER MATTERS: the cursor is read again after it is locked.
func cut(ctx context.Context, tx pgx.Tx, name string, limit int) (Result, error) {
	locked, err := lock(ctx, tx, name)
	if err != nil {
		return Result{}, err
	}
	if !locked {
		return Result{}, ErrBusy
	}
	c, err := readCursor(ctx, tx, name)
	if err != nil {
		return Result{}, err
	}
	e := enqueuer{tx: tx, name: name}
	if e.view, err = readView(ctx, tx, name); err != nil {
		return Result{}, err
	}
	if err := c.stage(ctx, tx); err != nil {
		return Result{}, err
	}
	err = e.run(ctx, limit)
	return e.Result, err
}
