package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/catalog"
	"github.com/weir-relay/weir/internal/base/locks"
)

// This file tells a person whose lock keeps usage waiting.

// CutTables are those of weir's tables that a cut writes to in order to count.
var CutTables = []string{"weir.usage_partitions", "weir.cursors", "weir.windows", "weir.strays", "weir.seen", "weir.flushes", "weir.levels", "weir.accruals"}

// holdersSQL lists the transactions that keep others from writing to the tables $1 or from reading the relations $2, and
// those that may have locked rows. One that only waits for a table's lock counts too: all others queue up behind it.
// Another relay's transaction ends by itself, so it counts only after a minute.
const holdersSQL = `
SELECT coalesce(array_agg(virtualtransaction) FILTER (WHERE mode NOT LIKE 'Row%'), '{}'),
       coalesce(array_agg(virtualtransaction) FILTER (WHERE granted), '{}')
  FROM pg_locks
 WHERE locktype = 'relation' AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
   AND (relation = ANY ($1::text[]::regclass[]) AND mode NOT IN ('AccessShareLock', 'ShareUpdateExclusiveLock', 'SIReadLock')
        OR mode = 'AccessExclusiveLock'
       AND coalesce((SELECT indrelid FROM pg_index WHERE indexrelid = relation), relation) = ANY ($2::oid[]))
   AND NOT EXISTS (SELECT FROM pg_stat_activity a
                    WHERE a.pid = pg_locks.pid AND a.application_name = 'weir' AND a.usename = session_user
                      AND (a.xact_start < clock_timestamp() - interval '1 minute') IS NOT TRUE)`

// readTablesSQL lists the relations that cuts only read.
var readTablesSQL = `
SELECT array_agg(t.oid)
  FROM pg_class r, LATERAL (` + catalog.Behind("r.oid::regclass::text") + `) t
 WHERE r.relnamespace = 'weir'::regnamespace
   AND (r.relname IN ('usage', 'meters', 'edges', 'customers') OR starts_with(r.relname, 'source_'))`

// Holder describes the transactions that keep others from writing to the tables or from reading the relations, or
// else the oldest that may have locked rows of the tables. It returns "" if there is none.
func Holder(ctx context.Context, db pgx.Tx, tables []string, relations ...uint32) (string, error) {
	var whole, rows []string
	if err := db.QueryRow(ctx, holdersSQL, tables, relations).Scan(&whole, &rows); err != nil {
		return "", fmt.Errorf("find locks: %w", err)
	}
	open, err := locks.Transactions(ctx, db)
	var holders []string
	var oldest string
	for _, t := range open {
		if slices.Contains(whole, t.ID) {
			holders = append(holders, t.Who)
		} else if slices.Contains(rows, t.ID) {
			oldest = cmp.Or(oldest, t.Who)
		}
	}
	return cmp.Or(strings.Join(holders, " and "), oldest), err
}

// Blame adds the lock's holder to the error of somebody who has waited in vain to read usage, or to write to the tables.
func Blame(ctx context.Context, db DB, cause error, tables ...string) error {
	if !locks.IsLocked(cause) {
		return cause
	}
	var who string
	_ = Reading(ctx, db, func(tx pgx.Tx) (err error) { // else nobody is named
		var read []uint32
		if err = tx.QueryRow(ctx, readTablesSQL).Scan(&read); err == nil {
			who, err = Holder(ctx, tx, tables, read...)
		}
		return err
	})
	if who == "" {
		return cause
	}
	return fmt.Errorf("%w; the lock is held by %s: end that transaction", cause, who)
}
