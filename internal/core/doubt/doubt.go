package machine

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// A history of the database that is lost may have sent an identifier with other content than it has here, and whoever
// ignores repeats keeps that content. So an accepted item is in doubt if
//
//   - it was enqueued after such a history had begun to go its own way (Home.Lost),
//   - that history may have had the same identity, and
//   - the destination hasn't said that the identifier was new to it.
//
// It stays in doubt until it is confirmed: by the provider's sums, or by a person (Vouch). Nobody has to confirm
// a message that bills nothing: it matters only for LostTimeNotice.

// LostTimeNotice is how long weir reports a time in which commits may have been lost, from that time's end. Until then,
// retention keeps the messages that it has left in doubt.
const LostTimeNotice = 72 * time.Hour

// WithMessageLanes returns a store that knows that the items of some lanes bill nothing. Its retention keeps their
// items in doubt only for LostTimeNotice, instead of until they are confirmed.
func (s *Store) WithMessageLanes(lanes []string) *Store {
	other := *s
	other.messageLanes = lanes
	return &other
}

// perhapsDuplicate begins the provider_ref of an item in doubt, unless it is a duplicate whose first attempt is dated back.
const perhapsDuplicate = "duplicate?"

// InDoubtSQL is the condition that d, a row of weir.deliveries, is in doubt. The index of duplicateSQL has these rows.
const InDoubtSQL = `(` + duplicateSQL + ` AND d.state = 'accepted'
        AND (starts_with(d.provider_ref, '` + perhapsDuplicate + `') OR d.first_attempt_at < (SELECT i.inserted_at FROM weir.outbox i WHERE i.id = d.id)))`

// RepeatedSQL is the condition that the destination has said that it had d already.
const RepeatedSQL = `(starts_with(d.provider_ref, 'duplicate') AND NOT starts_with(d.provider_ref, '` + perhapsDuplicate + `'))`

// Doubts are the items of a lane that are in doubt.
type Doubts struct {
	Lane  string
	Items int64   // up to DoubtsMost in all lanes
	First []int64 // the ids of a few
}

// DoubtsMost is how many items InDoubtExcept reads.
const DoubtsMost = 10_000

// doubtsSQL steps through the index from lane to lane, so it reads no items of the lanes in $2, which may have many.
const doubtsSQL = `
WITH RECURSIVE lanes (name) AS (
    SELECT min(d.exporter) FROM weir.deliveries d WHERE ` + duplicateSQL + `
     UNION ALL
    SELECT (SELECT min(d.exporter) FROM weir.deliveries d WHERE ` + duplicateSQL + ` AND d.exporter > l.name)
      FROM lanes l
     WHERE l.name IS NOT NULL
)
SELECT name, count(*), (array_agg(id ORDER BY id))[:3]
  FROM (SELECT l.name, d.id
          FROM lanes l
         CROSS JOIN LATERAL (SELECT d.id
                               FROM weir.deliveries d
                              WHERE d.exporter = l.name AND ` + InDoubtSQL + `
                              ORDER BY d.id
                              LIMIT $1) d
         WHERE l.name <> ALL (coalesce($2::text[], '{}'))
         LIMIT $1) d
 GROUP BY name
 ORDER BY name`

// InDoubtExcept returns the lanes that have items in doubt, other than some.
func InDoubtExcept(ctx context.Context, db DB, lanes []string) ([]Doubts, error) {
	return fetch.Structs[Doubts](ctx, db, "count items in doubt", doubtsSQL, DoubtsMost, lanes)
}

const vouchSQL = seenSQL + `changed AS (
    UPDATE weir.deliveries d
       SET state = 'confirmed',
           from_state = 'accepted',
           confirmed_at = clock_timestamp()
      FROM seen s
     WHERE d.id = ANY (ARRAY[s.id])
       AND d.lease_token = s.token
       AND ` + InDoubtSQL + `
    RETURNING d.id
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $4, 'confirm', id, 'accepted', 'confirmed', $5 FROM changed
RETURNING item_id`

// Vouch confirms items in doubt on the word of a person who has compared them with the destination's records (T7). It
// returns the ids that it changed.
func (s *Store) Vouch(ctx context.Context, items []Version, by Operator) ([]int64, error) {
	return s.operateAll(ctx, "confirm", by, vouchSQL, items)
}
