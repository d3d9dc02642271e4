package subscription

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/cursor"
)

// position is a row of weir.subscriptions. New rows are those of the transactions that were running at its snapshot, and
// of all from xmax on.
type position struct {
	name     string
	snapshot cursor.Snapshot
	due      bool // there are staged rows to enqueue or tallies to take, or it is time for the heartbeat
}

var (
	errUnknown = errors.New("this table subscription isn't set up in the database, so no row is sent: create its view and " +
		"call weir.subscribe(), as docs/relay/tables.md shows. That page also links to a recipe for sending the rows that " +
		"were written before the call")
	errRewound = errors.New("the server's transaction ids went backwards, as after pg_resetwal -x: no row is sent until they " +
		"pass the last id that the subscription has read; see docs/relay/tables.md")
	errCopied = errors.New("its rows carry transaction ids that this server hasn't given out, as after a restore from a " +
		"dump, so no row is sent: subscribe again, as docs/relay/tables.md shows under Copies")
)

var stateSQL = cursor.StateSQL(`'subscription_' || name`)

var readSQL = `
SELECT snapshot::text,
       cut_at NOT BETWEEN now() - make_interval(secs => $2) AND clock_timestamp()
       OR EXISTS (SELECT FROM weir.staged_rows WHERE subscription = $1 AND retry_at <= now())
       OR (SELECT max(mark) FROM weir.tallies WHERE view = 'subscription_' || name AND mark >= pg_snapshot_xmin(snapshot)) IS NOT NULL,
       ` + stateSQL + `
  FROM weir.subscriptions
 WHERE name = $1`

// readCursor reads a subscription's cursor.
func readCursor(ctx context.Context, tx pgx.Tx, name string) (position, error) {
	c := position{name: name}
	var state cursor.State
	err := tx.QueryRow(ctx, readSQL, name, heartbeat.Seconds()).Scan(&c.snapshot, &c.due, &state)
	switch {
	case errors.Is(err, pgx.ErrNoRows):
		return c, errUnknown
	case state == cursor.Copied:
		return c, errCopied
	case state == cursor.Rewound:
		return c, errRewound
	}
	return c, err
}

// latchSQL has Postgres compute copied again, which makes it true.
var latchSQL = `UPDATE weir.subscriptions SET cut_at = cut_at WHERE name = $1 AND NOT copied AND ` + stateSQL + ` = 'copied'`

// latch ends tx. It keeps a subscription stopped after errCopied, also once the server's ids have caught up with its cursor.
func latch(ctx context.Context, tx pgx.Tx, name string) error {
	if _, err := tx.Exec(ctx, latchSQL, name); err != nil {
		return err
	}
	return tx.Commit(ctx)
}

// newSQL is the new rows of the view %[1]s. The first condition lets a partial index serve.
const newSQL = `
    SELECT key, xact FROM %[1]s WHERE xact > '0' AND xact >= $1::bigint::text::xid8
     UNION ALL
    SELECT key, xact FROM %[1]s WHERE xact > '0' AND xact = ANY ($2::bigint[]::text::xid8[])`

const behindSQL = `SELECT EXISTS (` + newSQL + `), %[2]s`

// behind reports whether there are new rows. It also locks the view, whose shape then stays as it is.
func (c position) behind(ctx context.Context, tx pgx.Tx) (behind bool, err error) {
	var foreign bool
	err = tx.QueryRow(ctx, fmt.Sprintf(behindSQL, viewName(c.name), cursor.ForeignSQL(viewName(c.name))), c.snapshot.Xmax, c.snapshot.Running).Scan(&behind, &foreign)
	if foreign {
		return false, errCopied
	}
	return behind, err
}

// lock keeps other cuts out until the transaction ends. It reports false if one is under way.
func lock(ctx context.Context, tx pgx.Tx, name string) (bool, error) {
	tag, err := tx.Exec(ctx, `SELECT FROM weir.subscriptions WHERE name = $1 FOR NO KEY UPDATE SKIP LOCKED`, name)
	return tag.RowsAffected() == 1, err
}

// stageSQL is ONE STATEMENT, so that the snapshot that it stores is the one by which it has read the rows.
const stageSQL = `
WITH staged AS (
    INSERT INTO weir.staged_rows (subscription, key, xact)
    SELECT $3, n.key::text, n.xact
      FROM (SELECT DISTINCT key, xact FROM (` + newSQL + `) n) n
     ORDER BY n.key
)
UPDATE weir.subscriptions
   SET snapshot = pg_current_snapshot(), cut_at = now()
 WHERE name = $3`

// stage records the keys of the new rows, and moves the cursor past them.
func (c position) stage(ctx context.Context, tx pgx.Tx) error {
	_, err := tx.Exec(ctx, fmt.Sprintf(stageSQL, viewName(c.name)), c.snapshot.Xmax, c.snapshot.Running, c.name)
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "23502" && pg.ColumnName == "key" { // not_null_violation
		return errors.New(`the column "key" of its view is NULL in a row: make the view select the table's primary key as key`)
	}
	return err
}
