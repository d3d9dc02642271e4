package subscription

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/catalog"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
)

// Status is what has become of the rows of a subscription.
type Status struct {
	Name    string    `json:"name"`
	Items   int64     `json:"items"`   // enqueued in all
	Skipped int64     `json:"skipped"` // rows that mapped to nothing
	Waiting int64     `json:"waiting"` // staged rows that aren't tried yet, or the pending rows of an outbox table
	Held    int64     `json:"held"`    // rows that can't become items
	Sample  []Row     `json:"sample"`  // the first ten of those
	CutAt   time.Time `json:"cut_at"`
	// Problem says why new rows don't become items, or not quickly, and after a colon what to do. "" if they do.
	Problem string `json:"problem,omitempty"`

	// Table is the outbox table that the subscription empties. It is "" for a subscription with a mark.
	Table string `json:"table,omitempty"`
	// Oldest is the time of that table's oldest pending row. It is nil if none is pending, or if the table has no times.
	Oldest *time.Time `json:"oldest_pending_at,omitempty"`
}

// Pending says in words how many rows of an outbox table are pending, and how old they are.
func (s Status) Pending() string {
	text := units.Plural(s.Waiting, "pending row")
	if s.Waiting == countedMost {
		text = "at least " + text
	}
	if s.Oldest != nil {
		text += ", the oldest " + units.Age(max(time.Since(*s.Oldest), 0)) + " old"
	}
	return text
}

var statusSQL = `
SELECT s.name, s.items, s.skipped, r.waiting, r.held,
       (SELECT coalesce(json_agg(h), '[]')
          FROM (SELECT left(key, 200) AS key, error FROM weir.staged_rows
                 WHERE subscription = s.name AND retry_at > '-infinity' ORDER BY position LIMIT 10) h),
       s.cut_at,
       CASE WHEN m.filled IS NULL THEN format('no table of its view has the column weir_%s: add it, as docs/relay/tables.md shows', s.name)
            WHEN NOT m.filled THEN format('new rows aren''t marked, so they aren''t sent: give the column weir_%s the default '
                                          'pg_current_xact_id(), and set it to DEFAULT in the rows that were missed', s.name)
            WHEN escapes.problem <> '' THEN escapes.problem
            WHEN NOT m.indexed THEN format('each search for new rows reads the whole table: create an index on weir_%s', s.name)
            WHEN s.cut_at < now() - interval '5 minutes'
            THEN format('no relay has followed it for five minutes, so new rows aren''t sent: add subscriptions.%s to the '
                        'configuration of a running relay. If a relay already has that setting, look for the error in its log', s.name)
            ELSE '' END
  FROM weir.subscriptions s
 CROSS JOIN weir.view_problem('subscription_' || s.name) escapes
 CROSS JOIN LATERAL (
       SELECT count(*) - count(error) AS waiting, count(error) AS held FROM weir.staged_rows WHERE subscription = s.name) r
 CROSS JOIN LATERAL (
       SELECT bool_and(filled) AS filled, bool_and(indexed) AS indexed
         FROM (` + catalog.Marked(`'weir.subscription_' || s.name`, `'weir_' || s.name`) + `) m) m
 ORDER BY s.name`

// ReadStatus returns the status of each subscription of the database. It reads no rows of their views.
func ReadStatus(ctx context.Context, db DB) ([]Status, error) {
	all := []Status{}
	hasMarked, hasTables := kindsPresent(ctx, db)
	if hasMarked {
		marked, err := readMarked(ctx, db)
		if err != nil {
			return nil, err
		}
		all = append(all, marked...)
	}
	if hasTables {
		tables, err := readOutboxTables(ctx, db)
		if err != nil {
			return all, err
		}
		all = append(all, tables...)
	}
	slices.SortFunc(all, func(a, b Status) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

// readMarked returns the status of the subscriptions that have a mark.
func readMarked(ctx context.Context, db DB) ([]Status, error) {
	tx, err := begin(ctx, db)
	if err != nil {
		return nil, fmt.Errorf("subscriptions: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // it has only read
	all, err := fetch.Fields(fetch.Rows(ctx, tx, "subscriptions", statusSQL), func(s *Status) []any {
		return []any{&s.Name, &s.Items, &s.Skipped, &s.Waiting, &s.Held, &s.Sample, &s.CutAt, &s.Problem}
	})
	for i, s := range all {
		if _, err := readCursor(ctx, tx, s.Name); errors.Is(err, errCopied) || errors.Is(err, errRewound) {
			all[i].Problem = err.Error()
		} else if _, err := readView(ctx, tx, s.Name); err != nil {
			all[i].Problem = err.Error()
		}
	}
	return all, err
}

// rowQueryer is a DB that runs a statement without a transaction, as pools do.
type rowQueryer interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// queryRow runs one statement in a transaction of its own, in one round trip if db can.
func queryRow(ctx context.Context, db DB, into []any, sql string, args ...any) error {
	if pool, ok := db.(rowQueryer); ok {
		return pool.QueryRow(ctx, sql, args...).Scan(into...)
	}
	return pgx.BeginTxFunc(ctx, db, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) error {
		return tx.QueryRow(ctx, sql, args...).Scan(into...)
	})
}

// kindsPresent reports which kinds of subscription the database may have. Most have none, and this question costs far
// less than planning statusSQL.
func kindsPresent(ctx context.Context, db DB) (marked, tables bool) {
	const sql = `SELECT EXISTS (SELECT FROM weir.subscriptions), EXISTS (SELECT FROM weir.outbox_tables)`
	if err := queryRow(ctx, db, []any{&marked, &tables}, sql); err != nil {
		// A role with the grants of an earlier release can't read the outbox tables, and still follows the others.
		return true, !pgerr.Is(err, "42501", "42P01")
	}
	return marked, tables
}
