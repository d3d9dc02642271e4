// Package purge has the statements that remove and pack finished items. Each decides by itself which rows may go, so
// several callers may run them at once.
package purge

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgtype/zeronull"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// Store is a database whose items are removed.
type Store struct {
	DB fetch.Writer
	// MessageLanes are the lanes whose items bill nothing. Those in doubt stay only for lostcommits.LostTimeNotice, instead of
	// until they are confirmed.
	MessageLanes []string
}

// Remove deletes the finished items with ids in (after, upTo], and announces the deletion to the stream. A pack goes as a
// whole, by its own id. Remove returns how many items it removed.
// Keep the span small: one call is one transaction, unless that fails.
//
// Errors: stuckrows.RowErrors, after the other items are removed.
func (s Store) Remove(ctx context.Context, r Retention, after, upTo int64) (removed int64, err error) {
	remove := func(db fetch.Writer, after, upTo int64) (int64, error) {
		return fetch.Value[int64](ctx, db, "remove", RemoveSQL, append(s.retentionArgs(r, after, upTo), r.ForgetIdentities)...)
	}
	failure := stuckrows.Try(ctx, s.DB, stuckrows.Usual, func(db fetch.Writer) (err error) { removed, err = remove(db, after, upTo); return err })
	if failure == nil {
		return removed, nil
	}
	ids, err := fetch.Values[int64](ctx, s.DB, "remove", finishedOrPacksSQL, s.retentionArgs(r, after, upTo)...)
	if err != nil {
		return 0, failure
	}
	parts, err := stuckrows.Each(ctx, s.DB, ids, func(id int64) int64 { return id }, func(db fetch.Writer, ids []int64) (int64, error) {
		if len(ids) == 0 {
			return remove(db, 0, 0)
		}
		return remove(db, ids[0]-1, ids[len(ids)-1])
	})
	removed = 0
	for _, n := range parts {
		removed += n
	}
	return removed, err
}

const finishedIDsSQL = `
SELECT c.id
  FROM weir.deliveries c
 WHERE c.id > $1
   AND c.id <= $2
   AND ` + finished + `
 ORDER BY c.id`

// finishedPacksSQL follows FROM.
const finishedPacksSQL = `weir.packs k WHERE k.id > $1 AND k.id <= $2 AND ` + finishedPack

const finishedOrPacksSQL = `(` + finishedIDsSQL + `) UNION SELECT k.id FROM ` + finishedPacksSQL + ` ORDER BY 1`

// cutoff is the time before which an item must have finished.
const cutoff = `coalesce($5, clock_timestamp()) - $3 * interval '1 second'`

// finishedPack is finished for all items of the pack k. None of them is abandoned or in doubt.
const finishedPack = `$6 IN ('', k.exporter)
       AND (k.confirmed_until >= ` + cutoff + `) IS NOT TRUE
       AND (k.unconfirmed = 0
            OR $4 AND k.accepted_until < ` + cutoff + `
               AND (NOT EXISTS (SELECT FROM weir.drifts WHERE resolved_at IS NULL)
                    OR NOT EXISTS (SELECT FROM weir.drifts f
                                    WHERE f.resolved_at IS NULL AND f.exporter = k.exporter AND f.hour <= k.accepted_until + ` + ahead + `)))`

// finished selects the items that may be removed: confirmed ones, accepted ones if the caller wants that ($4), and
// abandoned ones unless the caller keeps them ($7). Their time counts from when they were finished, not from their
// insertion. An accepted item stays if its removal would keep an hour that differs from being compared
// again (see RemovedUntil), and while it is in doubt, unless its doubt has lapsed.
const finished = `$6 IN ('', c.exporter)
       AND (c.state = 'confirmed' AND c.confirmed_at < ` + cutoff + `
            OR $4 AND c.state = 'accepted' AND c.accepted_at < ` + cutoff + `
               AND CASE WHEN starts_with(c.provider_ref, 'duplicate')
                        THEN ` + doubtLapsed + `
                             OR (SELECT NOT ` + lostcommits.SQL + ` FROM weir.deliveries d WHERE d.id = c.id)
                        ELSE true END
               AND (NOT EXISTS (SELECT FROM weir.drifts WHERE resolved_at IS NULL) -- asked once, not for each item
                    OR NOT EXISTS (SELECT FROM weir.drifts f
                                    WHERE f.resolved_at IS NULL AND f.exporter = c.exporter AND f.hour <= c.accepted_at + ` + ahead + `))
            OR NOT $7 AND c.abandoned_at < ` + cutoff + `)`

// doubtLapsed is the condition that c is in a lane of messages ($8), and that each lost time that began before its
// acceptance has been over for $9 seconds.
const doubtLapsed = `c.exporter = ANY ($8::text[])
                             AND c.accepted_at < (
                                 SELECT coalesce(min(lower(g)), 'infinity')
                                   FROM weir.home h, unnest(h.gaps) g
                                  WHERE h.one
                                    AND upper(g) > coalesce($5, clock_timestamp()) - $9 * interval '1 second')`

// ahead is more than usage may lie in the future when a provider accepts it.
const ahead = `interval '1 hour'`

// RemovedUntil returns the time up to which a lane may have had usage in accepted items that were removed without a
// confirmation. It is zero if none were.
func RemovedUntil(ctx context.Context, db fetch.Writer, lane string) (until time.Time, err error) {
	return fetch.Value[time.Time](ctx, db, "read up to when retention has removed unconfirmed items", `
SELECT coalesce(max((unconfirmed ->> $1::text)::timestamptz) + `+ahead+`, $2) FROM weir.removals`, lane, until)
}

// RemoveSQL announces the deletion by a row of weir.removals, in the same transaction, since a DELETE in the log has
// only the key. The next removal deletes that row, and carries on what RemovedUntil reads. The trigger
// weir.note_removed runs when the statement ends, and reads the setting that its last line makes.
const RemoveSQL = `
WITH rest AS MATERIALIZED (` + finishedIDsSQL + `
       FOR UPDATE SKIP LOCKED
), gone AS (
    DELETE FROM weir.deliveries d USING rest WHERE d.id = ANY (ARRAY[rest.id])
    RETURNING d.id, d.exporter, d.state, d.accepted_at, d.confirmed_at
), intents AS (
    DELETE FROM weir.outbox o USING rest WHERE o.id = ANY (ARRAY[rest.id])
), packs AS MATERIALIZED (
    SELECT * FROM weir.remove_packs(ARRAY(SELECT k.id FROM ` + finishedPacksSQL + `), ` + cutoff + `)
), removed AS (
    SELECT exporter, state, count(*) AS n FROM gone GROUP BY exporter, state
     UNION ALL
    SELECT lane, s.state, -sum(s.n)
      FROM packs, LATERAL (VALUES ('packed_accepted', accepted), ('packed_confirmed', confirmed)) s (state, n)
     WHERE s.n > 0
     GROUP BY 1, 2
), former AS (
    DELETE FROM weir.removals r USING (SELECT id FROM weir.removals ORDER BY id FOR UPDATE SKIP LOCKED) f
     WHERE r.id = f.id AND EXISTS (SELECT FROM removed)
    RETURNING r.unconfirmed, r.confirmed
), unconfirmed AS (
    SELECT exporter, max(accepted_at) AS latest
      FROM (SELECT exporter, accepted_at FROM gone WHERE state = 'accepted'
             UNION ALL
            SELECT lane, accepted_at FROM packs WHERE accepted > 0
             UNION ALL
            SELECT key, value::timestamptz FROM former, jsonb_each_text(former.unconfirmed)) u
     GROUP BY exporter
), confirmed AS (
    SELECT exporter, max(confirmed_at) AS latest
      FROM (SELECT exporter, confirmed_at FROM gone WHERE state = 'confirmed'
             UNION ALL
            SELECT lane, confirmed_at FROM packs WHERE confirmed > 0
             UNION ALL
            SELECT key, value::timestamptz FROM former, jsonb_each_text(former.confirmed)) c
     GROUP BY exporter
), announced AS (
    INSERT INTO weir.removals (removed, unconfirmed, confirmed)
    SELECT jsonb_object_agg(exporter, states), (SELECT jsonb_object_agg(u.exporter, u.latest) FROM unconfirmed u),
           (SELECT jsonb_object_agg(c.exporter, c.latest) FROM confirmed c)
      FROM (SELECT exporter, jsonb_object_agg(state, n) AS states FROM removed GROUP BY exporter) e
    HAVING count(*) > 0
)
SELECT coalesce(sum(abs(n)), 0)::bigint FROM removed, set_config('weir.forget_identities', $10::boolean::text, true)`

// Retention says which items Remove removes.
type Retention struct {
	// Keep is how long an item stays after it was finished. While it stays, enqueueing it again changes nothing;
	// afterwards it would be a new item. So Keep must be longer than producers retry, and longer than the provider
	// accepts usage of that time.
	Keep time.Duration
	// At is the time from which Keep counts back. The zero time is now.
	At time.Time
	// Accepted removes accepted items too. Without a reconciler they are never confirmed, so nothing else would remove
	// them.
	Accepted bool
	// KeepAbandoned leaves abandoned items.
	KeepAbandoned bool
	// Lane is the only exporter whose items are removed; "" is all.
	Lane string
	// ForgetIdentities leaves no row in weir.removed_items, so an item that is enqueued again is sent again. Abandoned
	// items, and those of a lane that bills or has a meter, leave theirs all the same.
	ForgetIdentities bool `json:",omitempty"`
}

// retentionArgs returns the parameters of a statement with the condition finished. bound is its highest id, or its limit.
func (s Store) retentionArgs(r Retention, after, bound int64) []any {
	return []any{
		after, bound, r.Keep.Seconds(), r.Accepted, zeronull.Timestamptz(r.At), r.Lane, r.KeepAbandoned,
		s.MessageLanes, lostcommits.LostTimeNotice.Seconds(),
	}
}

const nextIDSQL = `
(SELECT id FROM weir.deliveries WHERE id > $1 ORDER BY id LIMIT 1)
 UNION ALL
(SELECT id FROM weir.packs WHERE id > $1 ORDER BY id LIMIT 1)
 ORDER BY 1
 LIMIT 1`

// RemoveAll is Remove for all ids, in steps of span ids. It skips gaps. If it fails, the items that it has removed stay
// removed.
//
// Errors: stuckrows.RowErrors, after the other items are removed.
func (s Store) RemoveAll(ctx context.Context, r Retention, span int64) (removed int64, err error) {
	var refused stuckrows.RowErrors
	for last := int64(0); ; last += span {
		first, err := fetch.Values[int64](ctx, s.DB, "remove", nextIDSQL, last)
		if err != nil || len(first) == 0 {
			return removed, refused.Or(err)
		}
		last = first[0] - 1
		n, err := s.Remove(ctx, r, last, last+span)
		if removed += n; refused.Keep(err) != nil {
			return removed, err
		}
	}
}

// Removable is the number of items of one exporter and state that Remove would remove. State is "abandoned" for
// abandoned items.
type Removable struct {
	Exporter string `json:"exporter"`
	State    string `json:"state"`
	Items    int64  `json:"items"`
}

const removableSQL = `
SELECT exporter, state, sum(items)::bigint AS items
  FROM (SELECT c.exporter, CASE WHEN c.abandoned_at IS NULL THEN c.state ELSE 'abandoned' END AS state, 1 AS items
          FROM weir.deliveries c
         WHERE c.id > $1
           AND c.id <= $2
           AND ` + finished + `
         UNION ALL
        SELECT exporter, s.*
          FROM (SELECT * FROM ` + finishedPacksSQL + `) k,
               LATERAL (VALUES ('accepted', unconfirmed), ('confirmed', items - unconfirmed)) s (state, items)) f
 WHERE items > 0
 GROUP BY 1, 2
 ORDER BY 1, 2`

// Removable counts the items that Remove would remove.
func (s Store) Removable(ctx context.Context, r Retention, after, upTo int64) ([]Removable, error) {
	return fetch.Structs[Removable](ctx, s.DB, "count finished items",
		removableSQL, s.retentionArgs(r, after, upTo)...)
}

// removableIDsSQL goes through weir.packed_ids in its order, so it ends at the limit.
const removableIDsSQL = `
(SELECT c.id
   FROM weir.deliveries c
  WHERE c.id > $1
    AND ` + finished + `
    AND EXISTS (SELECT FROM weir.outbox o WHERE o.id = c.id) -- or rows with nothing to show would fill the page
  ORDER BY c.id
  LIMIT $2)
 UNION ALL
(SELECT i.id
   FROM (SELECT *
           FROM weir.packed_ids
          WHERE block BETWEEN $1 / 256 AND (SELECT max(k.last_id) / 256 FROM weir.packs k WHERE ` + finishedPack + `)
          ORDER BY block
         OFFSET 0) b,
        unnest(b.steps) WITH ORDINALITY s (step, place),
        LATERAL (SELECT b.block * 256 + place - 1) i (id)
  WHERE i.id > $1
    AND EXISTS (SELECT FROM weir.packs k
                 WHERE k.leader = i.id - step AND ` + finishedPack + ` AND i.id - k.id = ANY (k.id_steps)
                OFFSET 0)
  LIMIT $2)
 ORDER BY 1
 LIMIT $2`

// RemovableIDs returns up to limit of the items that Remove would remove, oldest first, from the one after the item
// after on.
func (s Store) RemovableIDs(ctx context.Context, r Retention, after int64, limit int) ([]int64, error) {
	return fetch.Values[int64](ctx, s.DB, "find finished items", removableIDsSQL, s.retentionArgs(r, after, int64(limit))...)
}
