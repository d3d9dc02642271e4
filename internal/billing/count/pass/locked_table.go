package pass

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// lockedTablesSQL lists the tables whose lock keeps every item from being written. A lock that somebody only waits for
// counts too, since writers queue up behind it.
const lockedTablesSQL = `
SELECT DISTINCT l.relation::regclass::text
  FROM pg_locks l
 WHERE l.locktype = 'relation'
   AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
   AND l.pid IS DISTINCT FROM pg_backend_pid()
   AND (l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock')
        AND l.relation IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass)
        OR l.mode = 'AccessExclusiveLock'
        AND (SELECT relnamespace FROM pg_class WHERE oid = l.relation) = 'weir'::regnamespace)
 ORDER BY 1`

// blameTable returns ErrBusy if items have failed for a lock while a whole table is locked, as by CREATE INDEX. No window,
// gauge or tenant is at fault then. The error isn't the server's, so the cutter looks for no tenant to set aside.
func blameTable(ctx context.Context, tx *store.Pipeline, failure error) error {
	if !locks.IsLocked(failure) {
		return nil
	}
	tables, err := fetch.Values[string](ctx, tx, "find locked tables", lockedTablesSQL)
	if err != nil || len(tables) == 0 {
		return err
	}
	return fmt.Errorf("%w: no item can be written while %s is locked; weir doctor names the transaction", store.ErrBusy, tables[0])
}
