package purge

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// This file finds what is old, without an index that every item would pay for.

// Ids follow the time of insertion closely enough. A page ends with its last old item, so one with a wrong time hides
// none. Its ids are limited too, since removed rows have to be read for as long as an old snapshot keeps them.
const agedPageSQL = `
WITH first AS MATERIALIZED (
    SELECT least((SELECT id FROM weir.outbox WHERE id > $1 ORDER BY id LIMIT 1),
                 (SELECT id FROM weir.packs WHERE id > $1 ORDER BY id LIMIT 1)) AS id
)
SELECT coalesce((SELECT id FROM first), 0), coalesce(max(id), 0), count(*)
  FROM ((SELECT id, inserted_at
           FROM weir.outbox
          WHERE id >= (SELECT id FROM first) AND id < (SELECT id + 10 * $2::bigint FROM first)
          ORDER BY id
          LIMIT $2)
         UNION ALL
        (SELECT id, inserted_from
           FROM weir.packs
          WHERE id >= (SELECT id FROM first) AND id < (SELECT id + 10 * $2::bigint FROM first)
          ORDER BY id
          LIMIT $2)
         ORDER BY id
         LIMIT $2) page
 WHERE inserted_at NOT BETWEEN statement_timestamp() - $3 * interval '1 second' AND statement_timestamp() + interval '1 hour'`

// AgedPage looks at up to n items behind the id after. It returns the first one's id, the last id of those that were
// enqueued over age ago, and how many of those there are. An id is 0 if there is no such item. A pack counts as its
// first item.
func (s Store) AgedPage(ctx context.Context, age time.Duration, after int64, n int) (first, last int64, aged int, err error) {
	err = fetch.Rows(ctx, s.DB, "find old items", agedPageSQL, after, n, age.Seconds()).One(&first, &last, &aged)
	return first, last, aged, err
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
func (s Store) AttemptLanes(ctx context.Context) ([]string, error) {
	return fetch.Values[string](ctx, s.DB, "find old attempts", attemptLanesSQL)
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
func (s Store) ForgetAttempts(ctx context.Context, lane string, keep time.Duration, from time.Time, n int) (removed int64, next time.Time, err error) {
	err = fetch.Rows(ctx, s.DB, "remove old attempts", forgetAttemptsSQL, lane, from, keep.Seconds(), n).
		One(&removed, &next)
	return removed, next, err
}
