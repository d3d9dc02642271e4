package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/outbox"
)

// produce is a producer in make torture: it commits its planned transactions. Like any producer it repeats those that
// fail: the identity makes that harmless.
func (w *world) produce(ctx context.Context, line []Transaction) error {
	for i := range line {
		if err := wait.For(ctx, line[i].Pause); err != nil {
			return err
		}
		if err := w.commit(ctx, &line[i]); err != nil {
			return err
		}
	}
	return nil
}

// errRollback rolls a transaction back as planned.
var errRollback = errors.New("rolled back as planned")

func (w *world) commit(ctx context.Context, tx *Transaction) error {
	for failures := 0; ; failures++ {
		err := pgx.BeginFunc(ctx, w.app.Load(), func(t pgx.Tx) error { return tx.run(ctx, t) })
		switch {
		case err == nil:
			w.truth.commit(tx.Items)
			w.truth.undo(tx.Undone)
			return nil
		case errors.Is(err, errRollback):
			w.truth.undo(tx.Items)
			w.truth.undo(tx.Undone)
			return nil
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, outbox.ErrPayloadMismatch):
			return fmt.Errorf("the plan has one item with two payloads: %w", err)
		}
		if failures == 0 {
			w.journal.note("a producer tries again: %v", err)
		}
		if err := wait.For(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

func (tx *Transaction) run(ctx context.Context, t pgx.Tx) error {
	for items := range slices.Chunk(tx.Items, 2000) {
		if err := enqueue(ctx, t, items); err != nil {
			return err
		}
	}
	if tx.Undone != nil {
		err := pgx.BeginFunc(ctx, t, func(savepoint pgx.Tx) error {
			if err := enqueue(ctx, savepoint, tx.Undone); err != nil {
				return err
			}
			return errRollback
		})
		if !errors.Is(err, errRollback) {
			return err
		}
	}
	if err := wait.For(ctx, tx.Linger); err != nil {
		return err
	}
	if tx.Rollback {
		return errRollback
	}
	return nil
}

func enqueue(ctx context.Context, t pgx.Tx, items []Item) error {
	made := make([]outbox.Item, 0, len(items))
	for i := range items {
		item := items[i].outbox()
		if items[i].Flaw == noValue {
			if _, err := t.Exec(ctx, plainSQL, item.TenantKey, item.SubjectRef, item.Mode, item.MappingVersion, item.Payload, item.OrderKey); err != nil {
				return err
			}
			continue
		}
		made = append(made, item)
	}
	_, err := outbox.Enqueue(ctx, t, made...)
	return err
}

// Package outbox refuses items that can never be sent. A plain INSERT, as in other languages, accepts and quarantines
// them.
const plainSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, order_key)
VALUES ($1, $2, $3, $4, $5, nullif($6, ''))
    ON CONFLICT DO NOTHING`

// enqueueOne commits one valid item as a target for a strike, and returns its identifier and a log position after its
// commit.
func (w *world) enqueueOne(ctx context.Context, it Item) (lsn string, err error) {
	if err := w.commit(ctx, &Transaction{Items: []Item{it}}); err != nil {
		return "", err
	}
	err = w.db().QueryRow(ctx, `SELECT pg_current_wal_lsn()::text`).Scan(&lsn)
	return lsn, unlessDown(err)
}
