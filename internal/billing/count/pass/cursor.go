package pass

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/catalog"
	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/machine"
)

// position is the row of weir.cursors: up to which transactions usage has been counted.
type position struct {
	source   string
	cut      int64
	snapshot cursor.Snapshot // what has been counted
	history  string          // the one that the cut runs in
	failure  string          // why it lists committed transactions as running
	moved    bool            // it isn't the one of the cut before
	owed     bool            // an attached table has had writes, whose rows may be gone
	started  time.Time       // the start of the server, if the cursor was written since
	doubted  []uint64        // transactions that aren't counted yet, and must wait: see doubted.go
}

// readSQL takes the transaction's snapshot. Through a pooler it was taken before the lock; the files of the tables %s
// tell whether one was rewritten in between. The others are position.owed and position.doubted.
var readSQL = `
SELECT cut, coalesce(failure, ''), snapshot::text, pg_current_snapshot()::text, history, ` + machine.HistorySQL + `,
       EXISTS (SELECT FROM (%s) c WHERE c.relfilenode <> pg_relation_filenode(c.oid))
       OR EXISTS (SELECT FROM pg_class WHERE oid IN ('weir.edges'::regclass, 'weir.customers'::regclass) AND relfilenode <> pg_relation_filenode(oid)),
       ` + store.StateSQL + `, written_at < pg_postmaster_start_time(), pg_postmaster_start_time(), %s, %s
  FROM weir.cursors
 WHERE source = $1`

// owedSQL makes a cut due also if it finds no rows: only a cut notices that rows are lost. The tallies of failing rows stay.
const owedSQL = `failure IS NULL AND (SELECT max(mark) FROM weir.tallies WHERE view = 'source_' || source AND mark >= pg_snapshot_xmin(snapshot)) IS NOT NULL`

// partsSQL is the tables that have the rows of weir.usage.
const partsSQL = `SELECT c.* FROM weir.usage_partitions p JOIN pg_class c ON c.relname = p.name AND c.relnamespace = 'weir'::regnamespace`

// begin comes first in a transaction that reads the rows of a source.
func begin(tx *store.Pipeline, label, source string) {
	tx.Command("lock the rows", store.LabelSQL(label)+fmt.Sprintf(store.BeginSQL, store.Relation(source)))
}

// read returns the cursor of a source, and the snapshot of the transaction. started is that of an earlier position, if
// any: it tells a clock that was set back from a restart.
func read(ctx context.Context, tx *store.Pipeline, source string, started time.Time) (c position, now cursor.Snapshot, err error) {
	tables, owed, doubted := partsSQL, "false", doubtedSQL
	if source != store.Own {
		tables = catalog.Behind("'" + store.Relation(source) + "'")
		owed = owedSQL
		doubted = "NULL::bigint[]"
	}
	c.source = source
	var was string
	var rewritten, restarted bool
	var state cursor.State
	tx.Queue("cursor", fmt.Sprintf(readSQL, tables, owed, doubted), source).
		Scan(&c.cut, &c.failure, &c.snapshot, &now, &was, &c.history, &rewritten, &state, &restarted, &c.started, &c.owed, &c.doubted)
	if err := tx.Await(ctx); err != nil {
		return c, now, err
	}
	if rewritten {
		return c, now, fmt.Errorf("%w: the table is being rewritten", store.ErrBusy)
	}
	if err := store.Stopped(source, state); err != nil {
		return c, now, err
	}
	if restarted && source == store.Own && !c.started.Equal(started) {
		c.started = time.Time{}
		if err := reused(ctx, tx, c.snapshot); err != nil {
			return c, now, err
		}
	}
	c.moved = was != c.history
	return c, now, nil
}

// lockSQL locks a cursor, or returns no row if another cut has it, or has had it since this one's snapshot. Postgres would
// refuse both with an error in its log, although two relays meet here all day.
//
// xmax is the transaction that has locked or updated the row. The snapshot doesn't see it if it lists it as running, or if
// it began later.
const lockSQL = `
SELECT true
  FROM weir.cursors c, pg_current_snapshot() ours
 WHERE c.source = $1
   AND NOT EXISTS (SELECT FROM pg_snapshot_xip(ours) running WHERE running::xid = c.xmax)
   AND age(c.xmax) NOT BETWEEN 0 AND age(pg_snapshot_xmax(ours)::xid)
   FOR UPDATE OF c SKIP LOCKED`

// lock keeps other cuts out. It fails if one of them has moved the cursor. Every source also locks the cursor of
// weir.usage: windows have one writer at a time.
//
// It awaits each answer. Whatever a cut went on to lock without the cursor would be in the way of the one that has it.
func (c position) lock(ctx context.Context, tx *store.Pipeline) error {
	for _, source := range slices.Compact([]string{c.source, store.Own}) {
		tx.Queue("lock weir.cursors", lockSQL, source).Check(func(locked pgconn.CommandTag) error {
			if locked.RowsAffected() == 0 {
				return pgerr.Locked(`could not obtain lock on row in relation "cursors"`)
			}
			return nil
		})
		if err := tx.Await(ctx); err != nil {
			return err
		}
	}
	return nil
}

const moveSQL = `
UPDATE weir.cursors
   SET cut = cut + 1, snapshot = $3::text::pg_snapshot, rows = rows + $4, history = $5, failure = nullif($6, ''),
       cut_at = now(), written_at = now(), rests_until = clock_timestamp() + nullif($7::interval, '0')
 WHERE source = $1
   AND cut = $2`

// move records that the transactions of to are counted, and rows of them. No relay begins a pass during the rest.
func (c position) move(tx *store.Pipeline, to cursor.Snapshot, rows int64, failure string, rest time.Duration) {
	tx.Queue("save how far usage is counted", moveSQL, c.source, c.cut, to.String(), rows, c.history, failure, rest).
		Check(func(moved pgconn.CommandTag) error {
			if moved.RowsAffected() != 1 {
				return fmt.Errorf("%w: aggregation pass %d has already ended", store.ErrBusy, c.cut)
			}
			return nil
		})
}
