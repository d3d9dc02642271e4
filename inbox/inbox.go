package inbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const first = `
INSERT INTO weir.inbox (consumer, message_id)
VALUES ($1, $2)
    ON CONFLICT DO NOTHING`

// First records that consumer handles the message in tx, and reports whether it is the first to do so. If it returns
// false, a transaction that committed has handled the message, or tx itself has.
func First(ctx context.Context, tx pgx.Tx, consumer, messageID string) (bool, error) {
	return record(consumer, messageID, func() (int64, error) {
		tag, err := tx.Exec(ctx, first, consumer, messageID)
		return tag.RowsAffected(), err
	})
}

// FirstSQL is First for database/sql, with any Postgres driver.
func FirstSQL(ctx context.Context, tx *sql.Tx, consumer, messageID string) (bool, error) {
	return record(consumer, messageID, func() (int64, error) {
		result, err := tx.ExecContext(ctx, first, consumer, messageID)
		if err != nil {
			return 0, err
		}
		return result.RowsAffected()
	})
}

func record(consumer, messageID string, insert func() (int64, error)) (bool, error) {
	if consumer == "" || messageID == "" {
		return false, fmt.Errorf("inbox: consumer %q, message %q: neither may be empty", consumer, messageID)
	}
	n, err := insert()
	if err != nil {
		return false, fmt.Errorf("inbox: record message %s of %s: %w", messageID, consumer, err)
	}
	return n == 1, nil
}

// Known returns which of the messages consumer has handled. It only reads: a message that it doesn't return may be handled a
// moment later, so First still decides.
func Known(ctx context.Context, db interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
}, consumer string, messageIDs []string) ([]string, error) {
	return fetch.Values[string](ctx, db, "inbox: look up messages of "+consumer,
		`SELECT message_id FROM weir.inbox WHERE consumer = $1 AND message_id = ANY ($2::text[])`, consumer, messageIDs)
}

// Querier runs Forget's statements: a *pgxpool.Pool, a *pgx.Conn or a pgx.Tx.
type Querier interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// page is how many records one statement of Forget reads: few enough to hold no lock for long.
const page = 10_000

// The statement reads one page along the primary key. An index on the age would slow down every First for the sake of a
// rare Forget. The clock that wrote a record measures its age. ctid finds the rows of the page again; a join could be
// planned as a scan of the whole table.
const forget = `
WITH page AS MATERIALIZED (
    SELECT ctid, message_id, received_at
      FROM weir.inbox
     WHERE consumer = $1
       AND message_id > $2
     ORDER BY message_id
     LIMIT $4
), forgotten AS (
    DELETE FROM weir.inbox
     WHERE ctid = ANY (ARRAY(
           SELECT ctid
             FROM page
            WHERE received_at < $3))
 RETURNING 1
)
SELECT coalesce((SELECT max(message_id) FROM page), ''), (SELECT count(*) FROM forgotten)`

// Forget removes the records of consumer that are older than olderThan, and returns how many. If a message is delivered
// after that, it is the first again. So olderThan must be longer than its sender may repeat it, with a margin: Stripe
// repeats a webhook for 3 days, and by hand for 30.
//
// It works in short statements. With a pool, each one commits on its own: if Forget fails, what it has removed stays
// removed, and n counts it.
func Forget(ctx context.Context, db Querier, consumer string, olderThan time.Duration) (n int64, err error) {
	return walk(ctx, db, consumer, olderThan, page)
}

func walk(ctx context.Context, db Querier, consumer string, olderThan time.Duration, page int) (n int64, err error) {
	if consumer == "" || olderThan < time.Second {
		return 0, errors.New("inbox: forget: name a consumer, and an age of at least a second")
	}
	var before time.Time
	err = db.QueryRow(ctx, `SELECT clock_timestamp() - $1::bigint * interval '1 microsecond'`, olderThan.Microseconds()).Scan(&before)
	if err != nil {
		return 0, fmt.Errorf("inbox: read the clock: %w", err)
	}
	return forgetBefore(ctx, db, consumer, before, page)
}

// CountBefore returns how many records ForgetBefore would remove.
func CountBefore(ctx context.Context, db Querier, consumer string, before time.Time) (n int64, err error) {
	err = db.QueryRow(ctx, `SELECT count(*) FROM weir.inbox WHERE consumer = $1 AND received_at < $2`, consumer, before).Scan(&n)
	if err != nil {
		return 0, fmt.Errorf("inbox: count messages of %s: %w", consumer, err)
	}
	return n, nil
}

// ForgetBefore is like Forget, for records from before a time of the database's clock.
func ForgetBefore(ctx context.Context, db Querier, consumer string, before time.Time) (n int64, err error) {
	return forgetBefore(ctx, db, consumer, before, page)
}

func forgetBefore(ctx context.Context, db Querier, consumer string, before time.Time, page int) (n int64, err error) {
	for last, removed := "", int64(0); ; n += removed {
		if err := db.QueryRow(ctx, forget, consumer, last, before, page).Scan(&last, &removed); err != nil {
			return n, fmt.Errorf("inbox: forget messages of %s: %w", consumer, err)
		}
		if last == "" {
			return n, nil
		}
	}
}
