// Package locks finds the open transactions for which weir may wait, and says who has them and how to end them.
package locks

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
)

// Transaction is an open transaction, of a session or prepared, for which others may wait.
type Transaction struct {
	ID     string // pg_locks.virtualtransaction
	Who    string
	End    string // the statement that ends it
	Writes bool
	Table  string // weir's table on which it has the strongest lock; "" if none
	Lock   int    // the strength of that lock, by the order of the modes; 0 if none

	Age time.Duration // how long it has been open; 0 if this role may not see it

	XID string // "" if it has written nothing
}

func (t Transaction) String() string {
	text := t.Who
	if t.Lock >= shareLock {
		text += " has locked " + t.Table
	}
	if t.Age > 0 {
		text += ", open for " + units.Age(t.Age)
	}
	return text
}

// shareLock is the weakest Lock that keeps others from writing.
const shareLock = 4

// transactionsSQL begins with pg_locks, which every role may read, and which has prepared transactions too. The weak locks
// of a session that waits itself, or of a statement of weir's that is running, don't count: ending it would free nothing.
const transactionsSQL = `
WITH locks AS (
SELECT l.pid, l.virtualtransaction, l.transactionid, l.mode, 'weir.' || c.relname AS weirs,
       array_position('{RowShareLock,RowExclusiveLock,ShareUpdateExclusiveLock,ShareLock,ShareRowExclusiveLock,ExclusiveLock,AccessExclusiveLock}'::text[], l.mode) AS strength
  FROM pg_locks l
  LEFT JOIN pg_class c ON l.locktype = 'relation' -- a session that waits for a row holds a lock on its tuple
                      AND c.oid = l.relation AND c.relnamespace = to_regnamespace('weir') AND c.relkind IN ('r', 'p')
                      AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
 WHERE l.granted AND l.pid IS DISTINCT FROM pg_backend_pid()
), open AS (
SELECT pid, virtualtransaction,
       max(transactionid::text) FILTER (WHERE mode = 'ExclusiveLock') AS xid,
       max(strength) FILTER (WHERE weirs IS NOT NULL) AS strength,
       (array_agg(weirs ORDER BY strength DESC NULLS LAST, weirs) FILTER (WHERE weirs IS NOT NULL))[1] AS weirs
  FROM locks
 GROUP BY pid, virtualtransaction
)
SELECT o.virtualtransaction,
       CASE WHEN p.gid IS NULL THEN format('process %s (user %s, application %s, %s)', o.pid, coalesce(a.usename, 'unknown'), coalesce(nullif(a.application_name, ''), 'unknown'), coalesce(a.state, 'unknown'))
            ELSE format('prepared transaction %L of %s', p.gid, p.owner) END,
       CASE WHEN p.gid IS NULL THEN format('SELECT pg_terminate_backend(%s)', o.pid)
            ELSE format('ROLLBACK PREPARED %L', p.gid) || CASE WHEN p.database <> current_database() THEN format(' in database %I', p.database) ELSE '' END END,
       o.xid IS NOT NULL, coalesce(o.weirs, ''),
       CASE WHEN o.strength < 4 AND (o.pid IN (SELECT pid FROM pg_locks WHERE NOT granted)
                                     OR starts_with(a.application_name, 'weir') AND coalesce(a.state, 'active') = 'active')
            THEN 0 ELSE coalesce(o.strength, 0) END,
       coalesce(o.xid, ''),
       coalesce(clock_timestamp() - coalesce(p.prepared, a.xact_start), '0')
  FROM open o
  LEFT JOIN pg_prepared_xacts p ON o.pid IS NULL AND p.transaction::text = o.xid
  LEFT JOIN pg_stat_activity a ON a.pid = o.pid
 WHERE p.gid IS NOT NULL OR o.pid IS NOT NULL AND coalesce(a.backend_type, 'client backend') = 'client backend'
 ORDER BY coalesce(p.prepared, a.xact_start)`

// Transactions returns the open transactions of others. Those that have been open longest come first.
func Transactions(ctx context.Context, db fetch.DB) (found []Transaction, err error) {
	return fetch.Fields(fetch.Rows(ctx, db, "find open transactions", transactionsSQL), func(t *Transaction) []any {
		return []any{&t.ID, &t.Who, &t.End, &t.Writes, &t.Table, &t.Lock, &t.XID, &t.Age}
	})
}

// Holders returns the transactions whose locks keep others from writing to weir's tables.
func Holders(ctx context.Context, db fetch.DB) ([]Transaction, error) {
	found, err := Transactions(ctx, db)
	return slices.DeleteFunc(found, func(t Transaction) bool { return t.Lock < shareLock }), err
}

// lockNotAvailable is the SQLSTATE of a statement that waited for a lock for longer than lock_timeout.
const lockNotAvailable = "55P03"

// IsLocked reports whether a statement failed because somebody else has locked a row or table for too long.
func IsLocked(err error) bool { return pgerr.Is(err, lockNotAvailable) }

// Producers names the open transactions that have written to the outbox: all for nil, and otherwise those that are among
// the given ones.
func Producers(ctx context.Context, db fetch.DB, among []string) ([]string, error) {
	return fetch.Values[string](ctx, db, "find open transactions that enqueue items", `
SELECT virtualtransaction
  FROM pg_locks
 WHERE relation = 'weir.outbox'::regclass AND mode = 'RowExclusiveLock'
   AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
   AND (virtualtransaction = ANY ($1::text[])) IS NOT FALSE`, among)
}
