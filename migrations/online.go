package migrations

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
)

// Options say how a migration shares the database with producers and relays.
type Options struct {
	// LockTimeout is how long a statement waits for a lock, while others queue up behind it. The migration then lets them
	// pass, and begins again, for ten minutes. Defaults to DefaultLockTimeout.
	LockTimeout time.Duration
	// Waiting, if set, is called with a description of each other process that migrates.
	Waiting func(holder string)
	// Blocked, if set, is called before a migration begins again, with the oldest transaction on weir's tables.
	Blocked func(holder string)
	// AllowPublished installs the schema even if a publication, such as one FOR ALL TABLES, would include
	// its tables. An upgrade needs it only to add a table beside a publication that leaves all others out with EXCEPT.
	AllowPublished bool
	// AllowUnreadable installs the schema even if a role that can dump the database so far can't read weir's tables.
	AllowUnreadable bool
	// Warning, if set, is called before a migration after which such a publication's subscriber or such a dump may fail.
	Warning func(text string)
}

// DefaultLockTimeout is below Postgres's deadlock_timeout, so in a deadlock the migration gives way, not a producer.
const DefaultLockTimeout = 500 * time.Millisecond

func (o Options) withDefaults() *Options {
	o.LockTimeout = max(cmp.Or(o.LockTimeout, DefaultLockTimeout), time.Millisecond)
	if o.Waiting == nil {
		o.Waiting = func(string) {}
	}
	if o.Blocked == nil {
		o.Blocked = func(string) {}
	}
	return &o
}

// retry calls do until it gets its locks.
func (o *Options) retry(ctx context.Context, db *sql.DB, do func() error) error {
	for began := time.Now(); ; {
		err := do()
		if !pgerr.Is(err, "55P03", "40P01") {
			return err
		}
		holder := "unknown"
		_ = db.QueryRowContext(ctx, oldestSQL).Scan(&holder) // it may have ended
		o.Blocked(holder)
		if wait.For(ctx, 2*o.LockTimeout) != nil || time.Since(began) > patience {
			return fmt.Errorf("weir's tables stay in use, so the migration can't lock them. "+
				"The oldest transaction on them is %s. End that transaction, or allow a longer lock timeout (--lock-timeout), "+
				"and migrate again: %w", holder, err)
		}
		_, _ = db.ExecContext(ctx, vacateSQL) // if it fails, so does the next try
	}
}

// heldSQL selects the locks that others hold on weir's tables.
const heldSQL = `
  FROM pg_locks l
  JOIN pg_class c ON c.oid = l.relation AND c.relnamespace = to_regnamespace('weir') AND c.relkind IN ('r', 'p')
  LEFT JOIN pg_stat_activity a ON a.pid = l.pid
 WHERE l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
   AND l.granted
   AND c.relname <> 'migrations'` // the migration holds that lock itself

const oldestSQL = `
SELECT CASE WHEN l.pid IS NULL THEN 'a prepared transaction'
            ELSE format('pid %s, role %s, application %s', l.pid, coalesce(a.usename, 'none'), coalesce(nullif(a.application_name, ''), 'unknown')) END` +
	heldSQL + `
 ORDER BY l.pid IS NOT NULL, a.xact_start, greatest(age(a.backend_xid), age(a.backend_xmin)) DESC NULLS LAST
 LIMIT 1`

// vacateSQL makes autovacuum, which has no role, leave weir's tables. It does so only for somebody who has waited for
// deadlock_timeout. Nobody who reads or writes queues up behind this lock.
const vacateSQL = `
DO $$
DECLARE
    busy regclass;
BEGIN
    SET LOCAL lock_timeout = '10s';
    FOR busy IN SELECT c.oid` + heldSQL + ` AND l.mode = 'ShareUpdateExclusiveLock' AND a.pid IS NOT NULL AND a.usesysid IS NULL LOOP
        EXECUTE format('LOCK TABLE ONLY %s IN SHARE UPDATE EXCLUSIVE MODE', busy);
    END LOOP;
END
$$`
