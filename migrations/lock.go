package migrations

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
)

// lock lets one process at a time migrate. It locks the table of the versions, in a separate transaction that stays
// open meanwhile. Unlike with an advisory lock, only roles that may write to this table can do so, and any pooler may
// stand between. The lock's mode conflicts with itself, but not with writes to the table.
type lock struct {
	waiting func(holder string)
	tx      *sql.Tx
}

// patience limits the wait for another process that migrates.
const patience = 10 * time.Minute

// Lock waits for the lock. Rolling back l.tx frees it.
func (l *lock) Lock(ctx context.Context, db *sql.DB) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for told := ""; ; {
		err := l.try(ctx, db)
		if !pgerr.Is(err, "55P03") {
			return err
		}
		holder, err := holderOf(ctx, db)
		if err != nil {
			return err
		}
		if holder != "" && holder != told {
			told = holder
			l.waiting(holder)
		}
		if wait.For(ctx, 100*time.Millisecond) != nil {
			return fmt.Errorf("another session has locked table %s (%s): wait until it has finished, or end it with "+
				"pg_terminate_backend: %w", versions, told, context.Cause(ctx))
		}
	}
}

func (l *lock) try(ctx context.Context, db *sql.DB) error {
	// The transaction must outlive the wait's deadline.
	tx, err := db.BeginTx(context.WithoutCancel(ctx), nil)
	if err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, `LOCK TABLE `+versions+` IN SHARE UPDATE EXCLUSIVE MODE NOWAIT`); err != nil {
		return errors.Join(err, tx.Rollback())
	}
	l.tx = tx
	return nil
}

// holderOf describes the session that has the lock, as far as this role may see it; "" if there is none any more.
func holderOf(ctx context.Context, db *sql.DB) (holder string, err error) {
	err = db.QueryRowContext(ctx, `
SELECT format('pid %s, role %s, application %s, since %s', l.pid, coalesce(r.rolname::text, 'unknown'),
              coalesce(nullif(a.application_name, ''), 'unknown'),
              coalesce(to_char(a.xact_start, 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), 'unknown'))
  FROM pg_locks l
  LEFT JOIN pg_stat_activity a ON a.pid = l.pid
  LEFT JOIN pg_roles r ON r.oid = a.usesysid
 WHERE l.relation = $1::text::regclass
   AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
   AND l.granted
   AND l.mode IN ('ShareUpdateExclusiveLock', 'ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
 ORDER BY a.xact_start
 LIMIT 1`, versions).Scan(&holder)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return holder, err
}
