package stuckrows

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/wait"
)

// This file lets weir doctor find rows that somebody keeps locked.

// LockedRow is an item whose row a transaction keeps locked.
type LockedRow struct {
	ID int64
	By locks.Transaction
}

// lockedFor is how long a transaction must last for LockedRows to report it.
const lockedFor = time.Second

// lockedRowSQL reads the items only for a transaction that has done more with them than read.
const lockedRowSQL = `
SELECT id
  FROM weir.deliveries
 WHERE xmax::text = $1 AND EXISTS (
       SELECT FROM pg_locks
        WHERE virtualtransaction = $2 AND relation = 'weir.deliveries'::regclass AND mode <> 'AccessShareLock')
 LIMIT 1`

// LockedRows returns some items whose rows are locked by transactions that last. If there is such a transaction, it may
// have to read all of weir.deliveries, and gives that up after a few seconds.
func LockedRows(ctx context.Context, db fetch.Writer) (locked []LockedRow, err error) {
	holders, err := locks.Transactions(ctx, db)
	holders = slices.DeleteFunc(holders, func(t locks.Transaction) bool { return t.Lock == 0 || t.XID == "" })
	if err != nil || len(holders) == 0 {
		return nil, err
	}
	if err := wait.For(ctx, lockedFor); err != nil {
		return nil, err
	}
	still, err := locks.Transactions(ctx, db)
	if err != nil {
		return nil, err
	}
	for _, t := range holders {
		if len(locked) == namedMost || !slices.ContainsFunc(still, func(s locks.Transaction) bool { return s.XID == t.XID }) {
			continue
		}
		_ = Try(ctx, db, Patience{Statement: Usual.Statement, Lock: partPatience.Lock}, func(db fetch.Writer) error {
			id, err := fetch.Value[int64](ctx, db, "find locked items", lockedRowSQL, t.XID, t.ID)
			if err == nil {
				locked = append(locked, LockedRow{ID: id, By: t})
			}
			return err
		})
	}
	return locked, ctx.Err()
}
