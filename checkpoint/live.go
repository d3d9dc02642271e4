package checkpoint

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// liveSQL ignores a row that is both over a minute old and over 32 MiB of WAL behind, since its relay is stuck. Age
// alone wouldn't prove that: a relay with nothing to count writes its row only once in 16 MiB of WAL.
const liveSQL = `
SELECT c.counts::text
  FROM weir.checkpoints c
  JOIN pg_catalog.pg_replication_slots s ON s.slot_name::text = c.slot COLLATE "C"
 WHERE c.slot = $1
   AND s.database = current_database()
   AND s.active
   AND s.confirmed_flush_lsn IS NOT NULL
   AND (c.updated_at > clock_timestamp() - interval '1 minute' OR pg_current_wal_lsn() - c.lsn < 32 * 1024 * 1024)`

// Live returns the counts in the row of a slot, if a relay streams from it and keeps them up to date.
func Live(ctx context.Context, db DB, slot string) (counts machine.Counts, found bool, err error) {
	var text string
	err = db.QueryRow(ctx, liveSQL, slot).Scan(&text)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, false, nil
	}
	if err == nil {
		counts, err = parseCounts(slot, text)
	}
	return counts, err == nil, fetch.Wrap("checkpoint: read counts", err)
}
