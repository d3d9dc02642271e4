package machine

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/delivery/lostcommits"
)

// These are the transitions by which an operator requeues, abandons, holds or confirms items that no relay is sending
// (T9, T11, T12, T7). Each changes one item by its id, or all the items that a preview has shown.

// Version identifies an item as an operator saw it. The token shows whether the item has changed since. The identity
// shows whether it is still the same item: after a failover that lost commits, its id may belong to another item.
type Version struct {
	Ref
	Identity [32]byte
}

// seenSQL begins each statement below: it finds the items that the operator saw. A token, identity or mapping version
// that the caller doesn't know is NULL, and matches any.
const seenSQL = `
WITH seen AS MATERIALIZED (
    SELECT o.id, s.token
      FROM unnest($1::bigint[], $2::bigint[], $3::bytea[]) AS s (id, token, identity)
      JOIN weir.outbox o ON o.id = ANY (ARRAY[s.id]) AND o.identity = coalesce(s.identity, o.identity)
     WHERE o.mapping_version = coalesce($6, o.mapping_version)
     ORDER BY s.id
), `

// requeueSQL also records, in weir.operations.basis, what the operator has approved by requeueing: the risk of repeating
// an item that retention has removed (see weir.repeat_reason), or a value above max_value (see package maxvalue).
const requeueSQL = seenSQL + `changed AS (
    UPDATE weir.deliveries d
       SET state = 'pending',
           from_state = 'quarantined',
           next_attempt_at = clock_timestamp(),
           wait_reason = NULL,
           wait_key = NULL,
           quarantine_reason = NULL,
           last_error = NULL
      FROM seen s
     WHERE d.id = ANY (ARRAY[s.id])
       AND d.lease_token = coalesce(s.token, d.lease_token)
       AND d.state = 'quarantined'
       AND d.abandoned_at IS NULL
    RETURNING d.id, (SELECT quarantine_reason FROM weir.deliveries WHERE id = d.id) AS former_reason
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason, basis)
SELECT $4, 'requeue', id, 'quarantined', 'pending', $5,
       CASE former_reason WHEN 'removed' THEN 'risk' WHEN 'max_value' THEN 'max_value' END
  FROM changed
RETURNING item_id`

// Requeue makes a quarantined item due, after an operator has fixed the cause (T9). mappingVersion is the mapping
// version that the operator expects the item to have.
//
// Errors: ErrMappingChanged; *StateMismatchError if the item has changed or is abandoned; ErrNotFound.
func (s *Store) Requeue(ctx context.Context, id int64, mappingVersion string, by Operator) error {
	err := s.operate(ctx, "requeue", by, id, Quarantined, requeueSQL, []int64{id}, []*int64{nil}, [][]byte{nil}, by.Actor, by.Reason, mappingVersion)
	if mismatch, ok := errors.AsType[*StateMismatchError](err); ok && mismatch.Current == Quarantined && !mismatch.Abandoned {
		known, kerr := s.changed(ctx, "requeue", `SELECT id FROM weir.outbox WHERE id = $1 AND mapping_version <> $2`, id, mappingVersion)
		if kerr != nil {
			return kerr
		}
		if len(known) > 0 {
			return fmt.Errorf("requeue item %d: %w than %q", id, ErrMappingChanged, mappingVersion)
		}
	}
	return err
}

// RequeueAll is Requeue for items that an operator was shown. It returns the ids that it changed. Items that have changed
// since stay as they are.
func (s *Store) RequeueAll(ctx context.Context, items []Version, by Operator) ([]int64, error) {
	return s.operateAll(ctx, "requeue", by, requeueSQL, items)
}

const abandonSQL = seenSQL + `changed AS (
    UPDATE weir.deliveries d
       SET from_state = d.state,
           abandoned_at = clock_timestamp(),
           abandoned_by = $4,
           abandon_reason = $5
      FROM seen s
     WHERE d.id = ANY (ARRAY[s.id])
       AND d.lease_token = coalesce(s.token, d.lease_token)
       AND d.state = ANY ($7)
       AND d.abandoned_at IS NULL
    RETURNING d.id, d.state
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $4, 'abandon', id, state, state, $5 FROM changed
RETURNING item_id`

// Abandon records that a rejected or quarantined item will never be sent (T11).
//
// Errors: *TransitionError for another state; *StateMismatchError if the item has changed or is abandoned already;
// ErrNotFound.
func (s *Store) Abandon(ctx context.Context, id int64, expected State, by Operator) error {
	if _, err := Next(expected, Abandon); err != nil {
		return fmt.Errorf("abandon: %w", err)
	}
	return s.operate(ctx, "abandon", by, id, expected, abandonSQL,
		[]int64{id}, []*int64{nil}, [][]byte{nil}, by.Actor, by.Reason, nil, []string{string(expected)})
}

// AbandonAll is Abandon for items that an operator was shown. It returns the ids that it changed. Hold pending items
// first, in the same transaction.
func (s *Store) AbandonAll(ctx context.Context, items []Version, by Operator) ([]int64, error) {
	return s.operateAll(ctx, "abandon", by, abandonSQL, items, []string{string(Rejected), string(Quarantined)})
}

// Held is the quarantine_reason of items that an operator has put on hold.
const Held = "held"

// holdSQL doesn't reset the item's attempts or its deduplication window. An earlier attempt may have arrived, so holding
// an item must not extend the time in which it may be sent again.
const holdSQL = seenSQL + `changed AS (
    UPDATE weir.deliveries d
       SET state = 'quarantined',
           from_state = 'pending',
           quarantine_reason = '` + Held + `',
           last_error = $7
      FROM seen s
     WHERE d.id = ANY (ARRAY[s.id])
       AND d.lease_token = s.token
       AND d.state = 'pending'
    RETURNING d.id
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $4, 'hold', id, 'pending', 'quarantined', $5 FROM changed
RETURNING item_id`

// HoldAll keeps pending items from being sent until an operator requeues them (T12). It returns the ids that it changed.
// Items that a relay has claimed meanwhile stay as they are.
func (s *Store) HoldAll(ctx context.Context, items []Version, by Operator) ([]int64, error) {
	return s.operateAll(ctx, "hold", by, holdSQL, items, Cause{Held, by.Reason}.String())
}

// operateAll runs an operator's transition on many items, and returns the ids that it changed.
func (s *Store) operateAll(ctx context.Context, step string, by Operator, sql string, items []Version, more ...any) ([]int64, error) {
	if err := by.Validate(); err != nil {
		return nil, fmt.Errorf("%s: %w", step, err)
	}
	items, ids, tokens := refs(items)
	identities := column(items, func(v *Version) []byte { return v.Identity[:] })
	return s.changed(ctx, step, sql, append([]any{ids, tokens, identities, by.Actor, by.Reason, nil}, more...)...)
}

const confirmInDoubtSQL = seenSQL + `changed AS (
    UPDATE weir.deliveries d
       SET state = 'confirmed',
           from_state = 'accepted',
           confirmed_at = clock_timestamp()
      FROM seen s
     WHERE d.id = ANY (ARRAY[s.id])
       AND d.lease_token = s.token
       AND ` + lostcommits.SQL + `
    RETURNING d.id
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $4, 'confirm', id, 'accepted', 'confirmed', $5 FROM changed
RETURNING item_id`

// ConfirmInDoubt confirms items that are in doubt, after an operator has found them in the destination's records (T7).
// An accepted item is in doubt if the destination may have ignored it as a duplicate of an item that a failover has lost.
// ConfirmInDoubt returns the ids that it changed.
func (s *Store) ConfirmInDoubt(ctx context.Context, items []Version, by Operator) ([]int64, error) {
	return s.operateAll(ctx, "confirm", by, confirmInDoubtSQL, items)
}
