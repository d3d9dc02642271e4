package pass

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file keeps a window that is locked, or whose item is locked or refused, from stopping the others.

// locksLast is how long cuts expect locked windows after they have met one. Meanwhile they don't wait for locks, and
// only the first of them tries to place strays until the lock is gone.
const locksLast = time.Minute

// noteLocks has the next cuts expect locks, if a fold has failed for one.
func (c *Cutter) noteLocks(err error) {
	if locks.IsLocked(err) {
		c.locks = time.Now().Add(locksLast)
		c.placed = false
	}
}

// findLocks notes who has locked windows, if the pass expects that somebody has.
func (p *pass) findLocks(ctx context.Context) (err error) {
	p.expectsLocks = p.began.Before(p.cutter.locks)
	if !p.expectsLocks {
		return nil
	}
	p.done.Locked, err = store.Holder(ctx, p.tx, []string{"weir.windows", "weir.strays", "weir.seen"})
	if err == nil && p.done.Locked == "" {
		p.cutter.placed = false
	}
	return err
}

// straysAreLocked reports whether a cut has tried to place the strays, and the lock is still there.
func (p *pass) straysAreLocked() bool { return p.expectsLocks && p.cutter.placed }

// Postgres doesn't say which of many items a statement has failed for, so half as many are tried until one is left.

// lockedSQL holds the window that is due first, and whose item couldn't be written.
var lockedSQL = `
UPDATE weir.windows
   SET held = $2, owed = NULL, next_at = now() + interval '1 minute'
 WHERE ctid = coalesce(
       (SELECT ctid
          FROM weir.windows
         WHERE next_at <= now()
           AND ` + emit.OursSQL + `
         ORDER BY next_at
         LIMIT 1
           FOR UPDATE SKIP LOCKED),
       (` + emit.EarlyWindowsSQL + ` LIMIT 1 FOR UPDATE SKIP LOCKED))`

// emitFree emits windows, at most Items of them. One whose item can't be written is held for a minute, and says why:
// somebody else has written it in a transaction that is still open, or the database refuses it.
func (c *Cutter) emitFree(ctx context.Context, tx *store.Pipeline, a store.Aside, done *Cut) error {
	found, ready, err := emit.Prepare(ctx, tx, a, c.modes())
	if err != nil {
		return err
	}
	if !ready {
		c.part = 0
		done.note(found)
		return nil
	}
	try := func(n int) error {
		emitted := found
		err := tx.Try(ctx, func() error { return emit.Windows(ctx, tx, a, c.modes(), c.CurrentAnswers(), n, &emitted) })
		done.note(emitted)
		return fetch.Wrap("emit", err)
	}
	all := cmp.Or(c.Items, 10000)
	for n := min(cmp.Or(c.part, all), all); ; n = max(n/2, 1) {
		err := try(n)
		if err := blameTable(ctx, tx, err); err != nil {
			return err
		}
		locked := locks.IsLocked(err)
		cause := store.DataError(err)
		if errors.Is(err, store.ErrSkipped) {
			cause = store.ErrSkipped.Error()
		}
		if !locked && (cause == "" || lacksGrant(err) || try(0) != nil) {
			c.part = 2 * n
			return err
		}
		if n > 1 {
			continue
		}
		c.part = 0
		done.Items, done.Held, done.More = 0, 1, true
		why := "item_refused: " + cause
		if locked {
			who, err := store.Holder(ctx, tx, []string{"weir.outbox", "weir.deliveries"})
			if err != nil {
				return err
			}
			why = "item_locked by " + cmp.Or(who, "an unknown transaction")
		}
		tag, err := tx.Exec(ctx, a.In(lockedSQL), c.modes(), why)
		if err == nil && !locked && tag.RowsAffected() == 0 {
			err = store.ErrSkipped
		}
		return fetch.Wrap("hold a window whose item can't be written", err)
	}
}
