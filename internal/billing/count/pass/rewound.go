package pass

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file deals with a server whose transaction ids went backwards, as after pg_resetwal -x. Its new rows get ids that
// the cursor takes for counted.

// reusedSQL looks among the last rows before a cursor that is older than the server's start for one that is younger.
const reusedSQL = `
SELECT coalesce(bool_or(inserted_at > pg_postmaster_start_time() AND pg_visible_in_snapshot(xact, '%s')), false)
  FROM (SELECT xact, inserted_at FROM weir.usage WHERE xact < '%d' ORDER BY xact DESC LIMIT 1000) r`

// reused returns a CopiedError if the ids went backwards and have caught up again while no relay ran.
func reused(ctx context.Context, tx pgx.Tx, counted cursor.Snapshot) error {
	var found bool
	err := tx.QueryRow(ctx, fmt.Sprintf(reusedSQL, counted, counted.Xmax), pgx.QueryExecModeSimpleProtocol).Scan(&found)
	if found {
		return &store.CopiedError{Source: store.Own}
	}
	return fetch.Wrap("look for reused transaction ids", err)
}

// latchSQL has Postgres compute copied again, which makes it true.
const latchSQL = `
UPDATE weir.cursors
   SET written_at = written_at
 WHERE source = $1 AND NOT copied
   AND (` + cursor.Ahead + ` OR written_at < pg_postmaster_start_time())`

// latch keeps a source stopped after a CopiedError, also once the server's ids have caught up with its cursor. It returns
// cause.
func (c *Cutter) latch(ctx context.Context, cause error) error {
	if _, is := errors.AsType[*store.CopiedError](cause); is {
		_ = store.ExecAlone(ctx, c.DB, latchSQL, cmp.Or(c.Source, store.Own)) // the next cut tries again
	}
	return cause
}
