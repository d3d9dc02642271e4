package machine

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// This file has the transitions that follow a delivery. The provider's records confirm or reject accepted items (T7,
// T10), and an operator or evidence resolves uncertain items (T8). The statement that applies an operator's decision
// also records it in weir.operations.

const confirmSQL = `
UPDATE weir.deliveries d
   SET state = 'confirmed',
       from_state = 'accepted',
       confirmed_at = clock_timestamp()
  FROM unnest($1::bigint[], $2::bigint[]) AS s (id, token)
 WHERE d.id = ANY (ARRAY[s.id])
   AND d.lease_token = s.token
   AND d.state = 'accepted'
RETURNING d.id`

// Confirm records that the provider's records contain the items (T7). It returns the ids that it changed. Pass the
// claims under which the items were accepted: after a failover that lost commits, the same id may belong to another
// item.
func (s *Store) Confirm(ctx context.Context, claims []Ref) ([]int64, error) {
	_, ids, tokens := refs(claims)
	confirmed, err := s.changed(ctx, "confirm", confirmSQL, ids, tokens)
	if err != nil || len(confirmed) == len(ids) {
		return confirmed, err
	}
	// ORDER: packed items come second, so that an item is found even if it was packed while the first statement waited
	// for its row.
	packed, err := s.changed(ctx, "confirm", `SELECT * FROM weir.confirm_packed($1, $2)`, ids, tokens)
	return append(confirmed, packed...), err
}

// ConfirmEach is like Confirm, but returns stuckrows.ErrUnchanged if the UPDATE skipped an item that it should have
// changed: one that is still accepted, with the same token.
func (s *Store) ConfirmEach(ctx context.Context, claims []Ref) ([]int64, error) {
	confirmed, err := s.Confirm(ctx, claims)
	if err != nil || len(confirmed) == len(claims) {
		return confirmed, err
	}
	_, ids, tokens := refs(claims)
	skipped, err := s.changed(ctx, "confirm", `
SELECT d.id
  FROM unnest($1::bigint[], $2::bigint[]) AS s (id, token)
  JOIN weir.deliveries d ON d.id = ANY (ARRAY[s.id])
 WHERE d.lease_token = s.token
   AND d.state = 'accepted'`, ids, tokens)
	if len(skipped) > 0 {
		err = fetch.Wrap("confirm", stuckrows.ErrUnchanged)
	}
	return confirmed, err
}

// Destination is where a lane sends its items.
type Destination struct {
	Exporter string // the lane
	Account  string // the provider's account; items without one go there too
	Mode     string // live or test
}

// Refusal is an accepted item that an error report of the provider names, by its identifier.
type Refusal struct {
	Identity [32]byte
	Cause
}

// reportSQL finds the ids first, because all statements must lock rows in id order to avoid deadlocks.
const reportSQL = `
WITH named AS MATERIALIZED (
    SELECT o.id, s.cause
      FROM unnest($1::bytea[], $2::text[]) AS s (identity, cause)
     CROSS JOIN weir.by_identity(s.identity) o
     WHERE o.exporter = $3
       AND o.destination_account IN ('', $4)
       AND o.mode = $5
     ORDER BY o.id + 0
)
UPDATE weir.deliveries d
   SET state = 'rejected',
       from_state = 'accepted',
       last_error = n.cause
  FROM named n
 WHERE d.id = ANY (ARRAY[n.id])
   AND d.state = 'accepted'
RETURNING d.id`

// Report records that the provider refused the items after it had accepted them (T10). It returns the ids that it
// changed. It changes only items that were sent to the destination from.
func (s *Store) Report(ctx context.Context, from Destination, refusals []Refusal) ([]int64, error) {
	identities := column(refusals, func(r *Refusal) []byte { return r.Identity[:] })
	causes := column(refusals, func(r *Refusal) string { return r.Cause.String() })
	reject := func() ([]int64, error) {
		return s.changed(ctx, "report", reportSQL, identities, causes, from.Exporter, from.Account, from.Mode)
	}
	rejected, err := reject()
	if err != nil || len(rejected) == len(refusals) {
		return rejected, err
	}
	if err := unpack(ctx, s.db, identities); err != nil {
		return rejected, err
	}
	unpacked, err := reject()
	return append(rejected, unpacked...), err
}

// unpack moves packed items back into weir.outbox and weir.deliveries. Call it after a statement has missed the items,
// not before: then it also finds an item that was packed while the statement waited for its row.
func unpack(ctx context.Context, db DB, identities [][]byte) error {
	_, err := db.Exec(ctx, `SELECT weir.unpack($1)`, identities)
	return fetch.Wrap("unpack items", err)
}

// Operator is the person who changes an item, and the reason. weir.operations keeps both.
type Operator struct {
	Actor  string
	Reason string
}

// Validate returns an error if Actor or Reason is missing or too long.
func (o Operator) Validate() error {
	switch {
	case o.Actor == "":
		return errors.New("actor is required: set --actor")
	case o.Reason == "":
		return errors.New("reason is required: set --reason")
	case len(o.Actor) > 255 || len(o.Reason) > 2000:
		return fmt.Errorf("actor and reason have %d and %d bytes, at most 255 and 2000 are allowed: shorten them", len(o.Actor), len(o.Reason))
	}
	return nil
}

// recoverSQL marks an accepted item as in doubt (see package lostcommits) in the cases in which Accept would. An item
// that becomes pending gets that mark too, unless evidence has shown that the destination doesn't have its identifier.
var recoverSQL = `
WITH named AS MATERIALIZED (
    SELECT o.id, s.token, s.state, s.reason, s.anew, s.basis, o.inserted_at,
           (SELECT first_attempt_at < clock_timestamp() - interval '23 hours' FROM weir.deliveries WHERE id = o.id) IS TRUE AS late
      FROM unnest($1::bigint[], $2::bigint[], $3::bytea[], $4::text[], $5::text[], $7::boolean[], $8::text[])
        AS s (id, token, identity, state, reason, anew, basis)
      JOIN weir.outbox o ON o.id = ANY (ARRAY[s.id]) AND o.identity = coalesce(s.identity, o.identity)
     ORDER BY s.id
), changed AS (
    UPDATE weir.deliveries d
       SET state = n.state,
           from_state = 'uncertain',
           attempts = CASE n.state WHEN 'pending' THEN 0 ELSE d.attempts END,
           first_attempt_at = CASE WHEN n.state <> 'pending' THEN d.first_attempt_at
                                   WHEN n.anew THEN clock_timestamp()
                                   ELSE coalesce(d.first_attempt_at, n.inserted_at) END,
           cleared_at = CASE WHEN n.state = 'pending' AND n.anew THEN clock_timestamp() ELSE d.cleared_at END,
           next_attempt_at = CASE n.state WHEN 'pending' THEN clock_timestamp() ELSE d.next_attempt_at END,
           wait_reason = NULL,
           wait_key = NULL,
           accepted_at = CASE n.state WHEN 'accepted' THEN clock_timestamp() END,
           provider_ref = CASE WHEN (n.state = 'accepted' OR n.state = 'pending' AND n.basis <> 'evidence') AND ` + exposedSQL + `
                               THEN '` + lostcommits.PerhapsDuplicate + `' END
      FROM named n
     WHERE d.id = ANY (ARRAY[n.id])
       AND d.lease_token = n.token
       AND d.state = 'uncertain'
    RETURNING d.id, n.state, n.reason, n.late, n.basis
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason, past_horizon, basis)
SELECT $6, 'recover', id, 'uncertain', state, reason, late AND state = 'pending', basis FROM changed
RETURNING item_id`

// Recover resolves an uncertain item as an operator has decided (T8): event is RecoverAccept, RecoverRetry or
// RecoverReject. ref has the token that the operator saw.
//
// RecoverRetry resets the attempt count and restarts the horizon. If the item did arrive, and the provider has
// forgotten its identifier, the item is billed twice. So use it only if the operator accepts that risk. RecoverAll can
// retry an item without restarting its horizon.
//
// Errors: *TransitionError for another event; *StateMismatchError if the item has changed; ErrNotFound.
func (s *Store) Recover(ctx context.Context, ref Ref, event Event, by Operator) error {
	to, err := Next(Uncertain, event)
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	return s.operate(ctx, "recover", by, ref.ID, Uncertain, recoverSQL,
		[]int64{ref.ID}, []int64{ref.Token}, [][]byte{nil}, []string{string(to)}, []string{by.Reason}, by.Actor,
		[]bool{true}, []string{new(Recovery).basis()})
}

// Recovery says what becomes of an uncertain item, and on what evidence. Ref is the item's latest claim. Identity is
// needed too: if this copy of the database never claimed the item, the token doesn't tell it from another item with the
// same id.
type Recovery struct {
	Ref
	Identity [32]byte
	To       State  // Accepted, Pending or Rejected
	Why      string // the evidence, or RiskAccepted; "" if the operator gives no evidence
}

// RiskAccepted is the Recovery.Why of an item that an operator sends again although that may bill it twice.
const RiskAccepted = "none, and it may be billed twice"

// basis returns the value of weir.operations.basis.
func (r *Recovery) basis() string {
	switch r.Why {
	case "":
		return "word"
	case RiskAccepted:
		return "risk"
	}
	return "evidence"
}

// RecoverAll resolves uncertain items, each by its own evidence (T8). It returns the ids that it changed, and skips
// items that have changed since they were read.
//
// An item that becomes pending gets its attempt count reset. Its horizon restarts only if Why is set. An operator
// without evidence may be wrong, and then the old horizon keeps the item from being billed twice.
func (s *Store) RecoverAll(ctx context.Context, settles []Recovery, by Operator) ([]int64, error) {
	if err := by.Validate(); err != nil {
		return nil, fmt.Errorf("recover: %w", err)
	}
	settles, ids, tokens := refs(settles)
	return s.changed(ctx, "recover", recoverSQL, ids, tokens,
		column(settles, func(r *Recovery) []byte { return r.Identity[:] }),
		column(settles, func(r *Recovery) string { return string(r.To) }),
		column(settles, func(r *Recovery) string {
			if r.Why == "" {
				return by.Reason
			}
			return by.Reason + "; evidence: " + r.Why
		}), by.Actor,
		column(settles, func(r *Recovery) bool { return r.Why != "" }), column(settles, (*Recovery).basis))
}

// operate runs an operator's transition of one item. If the statement changes nothing, the error has the item's current
// state.
func (s *Store) operate(ctx context.Context, step string, by Operator, id int64, expected State, sql string, args ...any) error {
	if err := by.Validate(); err != nil {
		return fmt.Errorf("%s item %d: %w", step, id, err)
	}
	ids, err := s.changed(ctx, step, sql, args...)
	if err != nil || len(ids) == 1 {
		return err
	}
	current := StateMismatchError{ID: id, Expected: expected}
	err = fetch.Rows(ctx, s.db, step,
		`SELECT state, lease_token, abandoned_at IS NOT NULL FROM weir.items_by_id(ARRAY[$1::bigint])`, id).
		One(&current.Current, &current.Token, &current.Abandoned)
	if errors.Is(err, pgx.ErrNoRows) {
		return fmt.Errorf("%s item %d: %w", step, id, ErrNotFound)
	}
	if err != nil {
		return err
	}
	return fmt.Errorf("%s: %w", step, &current)
}
