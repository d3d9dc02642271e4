package machine

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file finds what is old, without an index that every item would pay for.

// Ids follow the time of insertion closely enough. Both ends of a page count, so one item with a wrong time hides none.
const agedSQL = `
SELECT p.last
  FROM (SELECT min(id) AS first, max(id) AS last FROM (SELECT id FROM weir.outbox WHERE id > $1 ORDER BY id LIMIT $2) o) p
 WHERE (SELECT min(inserted_at) FROM weir.outbox WHERE id = ANY (ARRAY[p.first, p.last])) < clock_timestamp() - $3 * interval '1 second'`

// Aged returns the last id of the n items behind the id after, or 0 if they were all enqueued less than age ago.
func (s *Store) Aged(ctx context.Context, age time.Duration, after int64, n int) (upTo int64, err error) {
	last, err := s.changed(ctx, "find old items", agedSQL, after, n, toSeconds(age))
	if len(last) == 0 {
		return 0, err
	}
	return last[0], err
}

// attemptLanesSQL reads one entry of the index for each lane.
const attemptLanesSQL = `
WITH RECURSIVE lanes (name) AS (
    (SELECT exporter FROM weir.attempts ORDER BY exporter LIMIT 1)
     UNION ALL
    SELECT (SELECT exporter FROM weir.attempts WHERE exporter > name ORDER BY exporter LIMIT 1) FROM lanes WHERE name IS NOT NULL
)
SELECT name FROM lanes WHERE name IS NOT NULL`

// AttemptLanes returns the lanes that have recorded attempts.
func (s *Store) AttemptLanes(ctx context.Context) ([]string, error) {
	return fetch.Values[string](ctx, s.db, "find old attempts", attemptLanesSQL)
}

const forgetAttemptsSQL = `
WITH gone AS (
    DELETE FROM weir.attempts
     WHERE ctid = ANY (ARRAY(
           SELECT a.ctid
             FROM weir.attempts a
            WHERE a.exporter = $1
              AND a.at >= $2
              AND a.at < now() - $3 * interval '1 second'
              AND (SELECT d.open OR d.attention FROM weir.deliveries d WHERE d.id = a.item_id) IS NOT true
            ORDER BY a.at
            LIMIT $4))
    RETURNING at
)
SELECT count(*), coalesce(max(at), $2) FROM gone`

// ForgetAttempts removes up to n attempts of a lane that are older than keep, from the time from on, and returns where
// to go on. Items that are open or wait for a person keep theirs.
func (s *Store) ForgetAttempts(ctx context.Context, lane string, keep time.Duration, from time.Time, n int) (removed int64, next time.Time, err error) {
	err = fetch.Rows(ctx, s.db, "remove old attempts", forgetAttemptsSQL, lane, from, toSeconds(keep), n).
		One(&removed, &next)
	return removed, next, err
}
