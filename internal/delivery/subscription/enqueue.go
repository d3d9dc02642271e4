package subscription

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// enqueuer turns a page of staged rows into items.
type enqueuer struct {
	tx    pgx.Tx
	name  string
	view  view
	until time.Time // rows that aren't tried by then wait for the next cut
	Result
}

// Result is what a cut has done.
type Result struct {
	Items   int64 // enqueued; an item that was there already doesn't count
	Skipped int64 // rows that mapped to nothing
	Held    []Row // that can't become items, and weren't held before
	More    bool  // there may be more to do at once

	quiet bool // no row can become pending before the log moves on
	timed bool // a row can become pending as time passes
}

// Row is a row of a view that can't become an item.
type Row struct {
	Key   string `json:"key"`
	Error string `json:"error"`
}

// staged is a row of weir.staged_rows. Only the cut that holds the cursor's lock changes it, so its place identifies it.
type staged struct {
	Place, Key, Xact string
	Held             bool
}

const (
	pageSize = 1000
	pageTime = 3 * time.Second // for finding the rows that fail: the others' items commit only afterwards
)

const pageSQL = `
SELECT ctid::text, key, xact::text, error IS NOT NULL
  FROM weir.staged_rows
 WHERE subscription = $1 AND retry_at <= now()
 ORDER BY retry_at, position
 LIMIT $2
   FOR UPDATE SKIP LOCKED`

// run enqueues the staged rows that are next, up to limit.
func (e *enqueuer) run(ctx context.Context, limit int) error {
	page, err := fetch.Structs[staged](ctx, e.tx, "read the rows that wait to become items", pageSQL, e.name, limit)
	if err != nil {
		return err
	}
	// What fails without rows isn't the fault of one: a privilege, a type, a locked table.
	if err := e.try(ctx, nil); err != nil || len(page) == 0 {
		return err
	}
	// From here on a lock is that of an open transaction that has enqueued the same item. A view may also hang on a row.
	if _, err := e.tx.Exec(ctx, `SET LOCAL lock_timeout = '100ms'; SET LOCAL statement_timeout = '10s'`); err != nil {
		return err
	}
	e.More, e.until = len(page) == limit, time.Now().Add(pageTime)
	return e.bisect(ctx, page)
}

// bisect enqueues rows. If that fails because of some, it finds and holds them. It always settles the first row.
func (e *enqueuer) bisect(ctx context.Context, rows []staged) error {
	err := e.try(ctx, rows)
	pg, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || slices.Contains(serverTrouble, pg.Code[:2]) && pg.Code != "57014" { // query_canceled
		return err
	}
	if len(rows) == 1 {
		return e.hold(ctx, rows[0], pg.Message)
	}
	if err := e.bisect(ctx, rows[:len(rows)/2]); err != nil {
		return err
	}
	if time.Now().After(e.until) {
		e.More = true
		return nil
	}
	return e.bisect(ctx, rows[len(rows)/2:])
}

// serverTrouble are the classes of errors that no row causes: connection, transaction state, resources, operator, system.
var serverTrouble = []string{"08", "25", "53", "57", "58"}

// enqueueSQL enqueues the columns %[2]s of the view %[1]s, whose key has the type %[3]s. The server computes them only for
// the rows that it is asked for.
const enqueueSQL = `
WITH done AS (
    DELETE FROM weir.staged_rows WHERE ctid = ANY ($2::text[]::tid[])
), mapped AS MATERIALIZED (
    SELECT key::text COLLATE "C" AS key, xact, %[2]s
      FROM %[1]s
     WHERE key = ANY ($3::text[]::%[3]s[]) AND xact > '0' AND xact = ANY ($4::text[]::xid8[])
), wanted AS MATERIALIZED (
    SELECT s.n, m.*
      FROM unnest($3::text[], $4::text[]::xid8[]) WITH ORDINALITY s (key, xact, n)
      FULL JOIN mapped m USING (key, xact) -- never a nested loop, however few rows the planner expects
), items AS (
    INSERT INTO weir.outbox (%[2]s)
    SELECT %[2]s FROM wanted WHERE n IS NOT NULL AND payload IS NOT NULL ORDER BY n
        ON CONFLICT DO NOTHING
 RETURNING 1
), counted AS (
    SELECT (SELECT count(*) FROM items) AS items,
           cardinality($3::text[]) - (SELECT count(DISTINCT n) FROM wanted WHERE payload IS NOT NULL) AS skipped
)
UPDATE weir.subscriptions s
   SET items = s.items + c.items, skipped = s.skipped + c.skipped, cut_at = now()
  FROM counted c
 WHERE s.name = $1
RETURNING c.items, c.skipped`

// try enqueues all of the rows or none.
func (e *enqueuer) try(ctx context.Context, rows []staged) error {
	places, keys, xacts := []string{}, []string{}, []string{}
	for _, r := range rows {
		places, keys, xacts = append(places, r.Place), append(keys, r.Key), append(xacts, r.Xact)
	}
	if _, err := e.tx.Exec(ctx, `SAVEPOINT rows`); err != nil {
		return err
	}
	var items, skipped int64
	sql, end := fmt.Sprintf(enqueueSQL, e.view.name, e.view.columns, e.view.keyType), `RELEASE rows`
	// A prepared plan would convert the keys anew for each row that it compares with them.
	failed := e.tx.QueryRow(ctx, sql, pgx.QueryExecModeExec, e.name, places, keys, xacts).Scan(&items, &skipped)
	if failed == nil {
		e.Items, e.Skipped = e.Items+items, e.Skipped+skipped
	} else {
		end = `ROLLBACK TO rows; RELEASE rows`
	}
	_, err := e.tx.Exec(ctx, end)
	return errors.Join(failed, err)
}

const holdSQL = `
UPDATE weir.staged_rows
   SET error = left($2, 500), retry_at = clock_timestamp() + make_interval(secs => $3)
 WHERE ctid = $1::text::tid
RETURNING left(key, 200), error`

// hold sets a row aside until the next heartbeat.
func (e *enqueuer) hold(ctx context.Context, r staged, why string) error {
	var held Row
	if err := e.tx.QueryRow(ctx, holdSQL, r.Place, why, heartbeat.Seconds()).Scan(&held.Key, &held.Error); err != nil {
		return err
	}
	if !r.Held {
		e.Held = append(e.Held, held)
	}
	return nil
}
