package machine

import (
	"context"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// To settle an item is to write the outcome of its delivery (T2 to T6). All these statements end with the same fence:
// the row still has the token of the claim, and is still leased. Otherwise the item was claimed again or settled since,
// and stays as it is. So do all items if the database has moved to another history since the claim: there, a late
// outcome could look current.

// Acceptance is an item that the provider took, under the claim Ref.
type Acceptance struct {
	Ref
	ProviderRef string // the provider's name for it, or ""; cut to one line of 255 characters
	// Duplicate reports that the provider already had the item. provider_ref then begins with the word duplicate.
	Duplicate bool
	// New reports that the provider has said that it didn't. Otherwise the item may be in doubt: see InDoubtSQL.
	New bool
}

// DuplicateSQL is the condition that d, a row of weir.deliveries, is an accepted item that the provider already had, or
// may have had, and that isn't confirmed yet. An index has it.
const DuplicateSQL = `starts_with(d.provider_ref, 'duplicate') AND d.confirmed_at IS NULL`

func (a *Acceptance) reference() string {
	ref := a.ProviderRef
	if a.Duplicate {
		ref = strings.TrimSpace("duplicate " + ref)
	}
	return cleanText(ref, maxProviderRef)
}

var acceptSQL = `
UPDATE weir.deliveries d
   SET state = 'accepted',
       from_state = 'leased',
       lease_owner = NULL,
       lease_expires_at = NULL,
       accepted_at = clock_timestamp(),
       provider_ref = nullif(s.provider_ref, ''),
       last_error = NULL
  FROM unnest($1::bigint[], $2::bigint[], $3::text[]) AS s (id, token, provider_ref)
 WHERE d.id = s.id
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND ` + atHome("$4") + `
RETURNING d.id`

// Accept records that the provider took the items (T2). It returns the ids that it changed.
func (s *Store) Accept(ctx context.Context, settles []Acceptance) ([]int64, error) {
	settles, ids, tokens := refs(settles)
	if s.home.hasLost() {
		return s.acceptAfterLoss(ctx, settles, ids, tokens)
	}
	return s.changed(ctx, "accept", s.settle(acceptSQL), ids, tokens,
		column(settles, (*Acceptance).reference), s.home.History)
}

// Postponement is an item to be tried again, under the claim Ref.
type Postponement struct {
	Ref
	Cause
	Delay time.Duration // until it is due again
	Cost  Cost          // whether the attempt counts
	First bool          // Item.FirstAttempt: with Unsent, the horizon is undone too
}

// Postponed is an item and the state that Retry gave it.
type Postponed struct {
	ID    int64
	State State // Pending, or Uncertain if MaxAttempts or the horizon forbids another attempt
}

// retrySQL first undoes what doesn't count, and then compares with MaxAttempts and the horizon: $4 reduces the
// attempts, and $5 undoes a first attempt that was never sent.
var retrySQL = `
UPDATE weir.deliveries d
   SET state = CASE WHEN d.attempts - s.refund >= $7
                      OR NOT s.undo AND clock_timestamp() + s.delay * interval '1 second' > d.first_attempt_at + $8 * interval '1 second'
                    THEN 'uncertain' ELSE 'pending' END,
       from_state = 'leased',
       attempts = d.attempts - s.refund,
       first_attempt_at = CASE WHEN s.undo THEN NULL ELSE d.first_attempt_at END,
       mapping_id = CASE WHEN s.undo THEN NULL ELSE d.mapping_id END,
       next_attempt_at = clock_timestamp() + s.delay * interval '1 second',
       lease_owner = NULL,
       lease_expires_at = NULL,
       last_error = CASE WHEN d.attempts - s.refund >= $7 THEN 'attempts exhausted: ' || s.cause
                         WHEN NOT s.undo AND clock_timestamp() + s.delay * interval '1 second' > d.first_attempt_at + $8 * interval '1 second'
                         THEN 'horizon reached: ' || s.cause
                         ELSE s.cause END
  FROM unnest($1::bigint[], $2::bigint[], $3::text[], $4::integer[], $5::boolean[], $6::float8[])
       AS s (id, token, cause, refund, undo, delay)
 WHERE d.id = s.id
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND ` + atHome("$9") + `
RETURNING d.id, d.state`

// Retry makes the items due again after their delay (T3). If MaxAttempts or the horizon forbids another attempt, the
// item becomes uncertain (T4). Retry returns the items that it changed.
func (s *Store) Retry(ctx context.Context, settles []Postponement) ([]Postponed, error) {
	settles, ids, tokens := refs(settles)
	return fetch.Structs[Postponed](ctx, s.db, "retry", s.settle(retrySQL), ids, tokens,
		column(settles, func(p *Postponement) string { return p.Cause.String() }),
		column(settles, func(p *Postponement) int32 { return p.refund() }),
		column(settles, func(p *Postponement) bool { return p.First && p.Cost == Unsent }),
		column(settles, func(p *Postponement) float64 { return toSeconds(p.Delay) }),
		s.policy.MaxAttempts, toSeconds(s.policy.Horizon), s.home.History)
}

func (p *Postponement) refund() int32 {
	if p.Cost == Counted {
		return 0
	}
	return 1
}

// Failure is an item that weir won't send again by itself, under the claim Ref.
type Failure struct {
	Ref
	Cause
}

// doubtSQL keeps the time in next_attempt_at: the provider's records prove nothing until a while after the last
// attempt.
var doubtSQL = `
UPDATE weir.deliveries d
   SET state = 'uncertain',
       from_state = 'leased',
       next_attempt_at = clock_timestamp(),
       lease_owner = NULL,
       lease_expires_at = NULL,
       last_error = s.cause
  FROM unnest($1::bigint[], $2::bigint[], $3::text[]) AS s (id, token, cause)
 WHERE d.id = s.id
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND ` + atHome("$4") + `
RETURNING d.id`

// Doubt records that nobody knows whether the provider took the items, and that a resend isn't safe (T4). It returns
// the ids that it changed.
func (s *Store) Doubt(ctx context.Context, settles []Failure) ([]int64, error) {
	return s.fail(ctx, "doubt", doubtSQL, settles)
}

var rejectSQL = `
UPDATE weir.deliveries d
   SET state = 'rejected',
       from_state = 'leased',
       lease_owner = NULL,
       lease_expires_at = NULL,
       last_error = s.cause
  FROM unnest($1::bigint[], $2::bigint[], $3::text[]) AS s (id, token, cause)
 WHERE d.id = s.id
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND ` + atHome("$4") + `
RETURNING d.id`

// Reject records that the provider refused the items (T5). It returns the ids that it changed.
func (s *Store) Reject(ctx context.Context, settles []Failure) ([]int64, error) {
	return s.fail(ctx, "reject", rejectSQL, settles)
}

func (s *Store) fail(ctx context.Context, step, sql string, settles []Failure) ([]int64, error) {
	settles, ids, tokens := refs(settles)
	return s.changed(ctx, step, s.settle(sql), ids, tokens, column(settles, func(f *Failure) string { return f.Cause.String() }), s.home.History)
}

// quarantineSQL undoes the claim too: nothing was sent, so the attempt doesn't count, nor does the horizon begin.
var quarantineSQL = `
UPDATE weir.deliveries d
   SET state = 'quarantined',
       from_state = 'leased',
       attempts = d.attempts - 1,
       first_attempt_at = CASE WHEN s.first THEN NULL ELSE d.first_attempt_at END,
       mapping_id = CASE WHEN s.first THEN NULL ELSE d.mapping_id END,
       lease_owner = NULL,
       lease_expires_at = NULL,
       quarantine_reason = s.reason,
       last_error = s.cause
  FROM unnest($1::bigint[], $2::bigint[], $3::text[], $4::boolean[], $5::text[]) AS s (id, token, cause, first, reason)
 WHERE d.id = s.id
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND ` + atHome("$6") + `
RETURNING d.id`

// Hold is an item that can't be sent as it is, under the claim Ref. Cause.Code becomes the quarantine reason.
type Hold struct {
	Ref
	Cause
	First bool // Item.FirstAttempt
}

// Quarantine records that the items must not be sent as they are (T6). It returns the ids that it changed.
func (s *Store) Quarantine(ctx context.Context, settles []Hold) ([]int64, error) {
	settles, ids, tokens := refs(settles)
	return s.changed(ctx, "quarantine", s.settle(quarantineSQL), ids, tokens,
		column(settles, func(h *Hold) string { return h.Cause.String() }),
		column(settles, func(h *Hold) bool { return h.First }),
		column(settles, func(h *Hold) string { return h.code() }), s.home.History)
}

// Overtaken returns how many of the claims are over because their items were claimed again.
func (s *Store) Overtaken(ctx context.Context, claims []Ref) (n int, err error) {
	_, ids, tokens := refs(claims)
	return fetch.Value[int](ctx, s.db, "count late outcomes", `
SELECT count(*)
  FROM unnest($1::bigint[], $2::bigint[]) AS s (id, token)
  JOIN weir.deliveries d ON d.id = s.id
 WHERE d.lease_token <> s.token`, ids, tokens)
}

// Standing returns those of the claims that are still valid. After a settle, these are the items that it has skipped.
func (s *Store) Standing(ctx context.Context, claims []Ref) (map[Ref]bool, error) {
	_, ids, tokens := refs(claims)
	valid, err := fetch.Structs[Ref](ctx, s.db, "find unsettled items", `
SELECT d.id, d.lease_token
  FROM unnest($1::bigint[], $2::bigint[]) AS s (id, token)
  JOIN weir.deliveries d ON d.id = s.id
 WHERE d.lease_token = s.token
   AND d.state = 'leased'
   AND `+atHome("$3"), ids, tokens, s.home.History)
	return setOf(valid), err
}

var renewSQL = `
UPDATE weir.deliveries d
   SET from_state = 'leased',
       lease_expires_at = clock_timestamp() + $3 * interval '1 second'
  FROM unnest($1::bigint[], $2::bigint[]) AS s (id, token)
 WHERE d.id = s.id
   AND d.lease_token = s.token
   AND d.state = 'leased'
   AND ` + atHome("$4") + `
RETURNING d.id`

// Renew makes the leases of the claims end so long from now (T15). It is for items whose outcomes are known but can't be
// written yet: the claims stay the same, and the items must not be sent again under them.
func (s *Store) Renew(ctx context.Context, claims []Ref, lease time.Duration) error {
	_, ids, tokens := refs(claims)
	_, err := s.changed(ctx, "renew", renewSQL, ids, tokens, toSeconds(lease), s.home.History)
	return err
}

// perhapsDuplicate begins the provider_ref of an item in doubt, unless it is known that the destination had it.
const perhapsDuplicate = "duplicate?"

// exposedSQL is the condition that a lost history may have had the identity of d. It has if the usage is from its
// time, which the claim has marked by dating the first attempt back, or if a window began by then. For a quarter of an
// hour afterwards any identity may be a repeat: producers try again, and sequences give out the lost numbers again.
// A recovery changes those times, so it leaves the answer in provider_ref.
func exposedSQL(lost string) string {
	return `(d.provider_ref IS NOT DISTINCT FROM '` + perhapsDuplicate + `' OR EXISTS (
           SELECT FROM weir.outbox o, unnest(` + lost + `::tstzmultirange) lost
            WHERE o.id = d.id AND o.inserted_at > lower(lost) AND (d.cleared_at > o.inserted_at) IS NOT TRUE
              AND (d.first_attempt_at < o.inserted_at
                   OR o.inserted_at < upper(lost) + interval '15 minutes'
                   OR o.subject_kind = 'window' AND substring(o.subject_ref FROM '/(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)Z/') COLLATE "C"
                                                    <= to_char(upper(lost) AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS'))))`
}

// acceptAfterLossSQL is acceptSQL for a history that may have lost commits. $6 are the items that the destination
// didn't have. A duplicate whose first attempt is dated back is in doubt as it is.
var acceptAfterLossSQL = strings.Replace(acceptSQL, `nullif(s.provider_ref, '')`, `
       CASE WHEN d.id IN (SELECT unnest($6::bigint[])) OR NOT `+exposedSQL("$5")+`
              OR starts_with(s.provider_ref, 'duplicate') AND d.first_attempt_at < (SELECT o.inserted_at FROM weir.outbox o WHERE o.id = d.id)
            THEN nullif(s.provider_ref, '')
            ELSE left(rtrim('`+perhapsDuplicate+` ' || regexp_replace(s.provider_ref, '^duplicate( |$)', '')), 255) END`, 1)

func (h Home) hasLost() bool { return h.Lost != "" && h.Lost != "{}" }

// acceptAfterLoss is Accept in such a history.
func (s *Store) acceptAfterLoss(ctx context.Context, settles []Acceptance, ids, tokens []int64) ([]int64, error) {
	fresh := []int64{}
	for _, a := range settles {
		if a.New {
			fresh = append(fresh, a.ID)
		}
	}
	return s.changed(ctx, "accept", s.settle(acceptAfterLossSQL), ids, tokens, column(settles, (*Acceptance).reference), s.home.History, s.home.Lost, fresh)
}

// lostSQL is Home.Lost.
const lostSQL = `coalesce((SELECT range_agg(g) FROM weir.home, unnest(gaps) g WHERE one AND NOT lower_inf(g)), '{}')`
