package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/judge"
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
		w.ping(ctx, i)
	}
	return nil
}

// errRollback rolls a transaction back as planned.
var errRollback = errors.New("rolled back as planned")

func (w *world) commit(ctx context.Context, tx *Transaction) error {
	for failures := 0; ; failures++ {
		err := w.attempt(ctx, tx)
		switch {
		case err == nil, errors.Is(err, errRollback):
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

// attempt runs a transaction once, and records its outcome.
func (w *world) attempt(ctx context.Context, tx *Transaction) error {
	began, outcome := time.Now(), judge.RolledBack
	err := pgx.BeginFunc(ctx, w.app.Load(), func(t pgx.Tx) error {
		err := tx.run(ctx, t)
		if err == nil {
			outcome = judge.Unknown // until COMMIT has its response
		}
		return err
	})
	if err == nil {
		outcome = judge.Committed
	}
	w.record(tx, began, outcome)
	return err
}

// record adds a transaction that has just ended to the truth.
func (w *world) record(tx *Transaction, began time.Time, outcome judge.Outcome) {
	note := func(items []Item, outcome judge.Outcome) {
		for _, it := range items {
			mark := w.plan.mark(it.identifier(), fmt.Sprint(it.Value))
			w.truth.journal.Note(judge.Record{Ref: it.Ref, Mark: mark, Customer: it.Customer, Last: tx.Last}, began, outcome)
		}
		w.truth.note(items, outcome)
	}
	note(tx.Items, outcome)
	note(tx.Undone, judge.RolledBack)
}

func (tx *Transaction) run(ctx context.Context, t pgx.Tx) error {
	if tx.SQL != "" && tx.SQL != enqueueSQL {
		if _, err := t.Exec(ctx, "SET LOCAL ROLE "+inserterRole); err != nil {
			return err
		}
	}
	for items := range slices.Chunk(tx.Items, 2000) {
		if err := tx.enqueue(ctx, t, items); err != nil {
			return err
		}
	}
	if tx.Undone != nil {
		err := pgx.BeginFunc(ctx, t, func(savepoint pgx.Tx) error {
			if err := tx.enqueue(ctx, savepoint, tx.Undone); err != nil {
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

func (tx *Transaction) enqueue(ctx context.Context, t pgx.Tx, items []Item) error {
	made := make([]outbox.Item, 0, len(items))
	for i := range items {
		item := items[i].outbox()
		if tx.SQL != "" {
			if _, err := t.Exec(ctx, tx.SQL, item.TenantKey, item.SubjectRef, item.Payload); err != nil {
				return err
			}
			continue
		}
		if tx.ViaTable && items[i].fitsOutboxTable() {
			if err := insertEvent(ctx, t, items[i]); err != nil {
				return err
			}
			continue
		}
		if items[i].Flaw == noValue {
			_, err := t.Exec(ctx, plainSQL, item.TenantKey, item.SubjectRef, item.Mode, item.MappingVersion, item.Payload,
				item.OrderKey, item.Source)
			if err != nil {
				return err
			}
			continue
		}
		made = append(made, item)
	}
	if tx.SQL != "" {
		return nil
	}
	_, err := outbox.Enqueue(ctx, t, made...)
	return err
}

// Package outbox refuses items that can never be sent. A plain INSERT, as in other languages, accepts them, and the
// relay quarantines them.
const plainSQL = `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, order_key, source)
VALUES ($1, $2, $3, $4, $5, nullif($6, ''), nullif($7, ''))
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
