package machine

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// A history of the database that is lost may have sent an identifier with other content than it has here, and whoever
// ignores repeats keeps that content. So an accepted item is in doubt if
//
//   - it was enqueued after such a history had begun to go its own way (Home.Lost),
//   - that history may have had the same identity, and
//   - the destination hasn't said that the identifier was new to it.
//
// It stays in doubt until it is confirmed: by the provider's sums, or by a person (Vouch).

// perhapsDuplicate begins the provider_ref of an item in doubt, unless it is known that the destination had it.
const perhapsDuplicate = "duplicate?"

// InDoubtSQL is the condition that d, a row of weir.deliveries, is in doubt. The index of DuplicateSQL has these rows.
const InDoubtSQL = `(` + DuplicateSQL + ` AND d.state = 'accepted'
        AND (starts_with(d.provider_ref, '` + perhapsDuplicate + `') OR d.first_attempt_at < (SELECT i.inserted_at FROM weir.outbox i WHERE i.id = d.id)))`

// RepeatedSQL is the condition that the destination has said that it had d already.
const RepeatedSQL = `(starts_with(d.provider_ref, 'duplicate') AND NOT starts_with(d.provider_ref, '` + perhapsDuplicate + `'))`

// Doubts are the items of a lane that are in doubt.
type Doubts struct {
	Lane  string
	Items int64   // up to DoubtsMost in all lanes
	First []int64 // the ids of a few
}

// DoubtsMost is how many items InDoubt reads.
const DoubtsMost = 10_000

const doubtsSQL = `
SELECT exporter, count(*), (array_agg(id ORDER BY id))[:3]
  FROM (SELECT d.exporter, d.id FROM weir.deliveries d WHERE ` + InDoubtSQL + ` ORDER BY d.exporter, d.id LIMIT $1) d
 GROUP BY exporter
 ORDER BY exporter`

// InDoubt returns the lanes that have items in doubt.
func InDoubt(ctx context.Context, db DB) ([]Doubts, error) {
	return fetch.Structs[Doubts](ctx, db, "count items in doubt", doubtsSQL, DoubtsMost)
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
