package machine

import (
	"context"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// To settle an item is to save the outcome of its delivery (T2 to T6). All these statements end with the same fence:
// the row must still be leased, with the claim's token. Otherwise the item has been claimed again or settled since, and
// the statement leaves it alone. The fence also checks that the database is still in the claim's history (see Home),
// because after a failover or a restore an outdated token could look current. The statements are in sql/accept.sql and
// sql/settle.sql.

// Acceptance is an item that the provider took, under the claim Ref.
type Acceptance struct {
	Ref
	ProviderRef string // the provider's own id for the item, or ""; cut to one line of 255 characters
	// Duplicate reports that the provider already had the item. provider_ref then begins with the word duplicate.
	Duplicate bool
	// New reports that the provider has said that it didn't have the item before. Without that, a failover may leave
	// the item in doubt: see lostcommits.SQL.
	New bool
}

func (a *Acceptance) reference() string {
	ref := a.ProviderRef
	if a.Duplicate {
		ref = strings.TrimSpace("duplicate " + ref)
	}
	return sanitize.Printable(ref, maxProviderRef)
}

// Accept records that the provider took the items (T2). It returns the ids that it changed.
func (s *Store) Accept(ctx context.Context, settles []Acceptance) ([]int64, error) {
	settles, ids, tokens := refs(settles)
	v := variant{lost: s.home.hasLost()}
	parameters := []parameter{
		{"ids", ids},
		{"tokens", tokens},
		{"provider_refs", column(settles, (*Acceptance).reference)},
		{"history", s.home.History},
	}
	if v.lost {
		parameters = append(parameters, parameter{"lost", s.home.Lost}, parameter{"new_ids", newIDs(settles)})
	}
	sql, args := statement("accept.sql", v, parameters)
	return s.changed(ctx, "accept", sql, args...)
}

// newIDs returns the ids of the acceptances that are New.
func newIDs(settles []Acceptance) []int64 {
	ids := []int64{}
	for _, a := range settles {
		if a.New {
			ids = append(ids, a.ID)
		}
	}
	return ids
}

// Postponement is an item to be tried again, under the claim Ref.
type Postponement struct {
	Ref
	Cause
	Delay time.Duration // until it is due again
	Cost  Cost          // whether the attempt counts
	First bool          // Item.FirstAttempt; if Cost is Unsent, first_attempt_at is reset too
	Wait  Wait          // set if the item waits on purpose, rather than after a failure
}

// Postponed is an item and the state that Retry gave it.
type Postponed struct {
	ID    int64
	State State // Pending, or Uncertain if MaxAttempts or the horizon forbids another attempt
}

// Retry makes the items due again after their delay (T3). If MaxAttempts or the horizon forbids another attempt, the
// item becomes uncertain (T4). Retry returns the items that it changed.
func (s *Store) Retry(ctx context.Context, settles []Postponement) ([]Postponed, error) {
	settles, ids, tokens := refs(settles)
	sql, args := statement("retry", variant{}, []parameter{
		{"ids", ids},
		{"tokens", tokens},
		{"causes", column(settles, func(p *Postponement) string { return p.Cause.String() })},
		{"refunds", column(settles, (*Postponement).refund)},
		{"undos", column(settles, func(p *Postponement) bool { return p.First && p.Cost == Unsent })},
		{"delays", column(settles, func(p *Postponement) float64 { return toSeconds(p.Delay) })},
		{"wait_reasons", column(settles, func(p *Postponement) string { return p.Wait.Reason })},
		{"wait_keys", column(settles, func(p *Postponement) string { return p.Wait.Key })},
		{"max_attempts", s.policy.MaxAttempts},
		{"horizon_seconds", toSeconds(s.policy.Horizon)},
		{"history", s.home.History},
	})
	return fetch.Structs[Postponed](ctx, s.db, "retry", sql, args...)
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

// Doubt records that nobody knows whether the provider took the items, and that a resend isn't safe (T4). It returns
// the ids that it changed.
func (s *Store) Doubt(ctx context.Context, settles []Failure) ([]int64, error) {
	return s.fail(ctx, "doubt", settles)
}

// Reject records that the provider refused the items (T5). It returns the ids that it changed.
func (s *Store) Reject(ctx context.Context, settles []Failure) ([]int64, error) {
	return s.fail(ctx, "reject", settles)
}

func (s *Store) fail(ctx context.Context, part string, settles []Failure) ([]int64, error) {
	settles, ids, tokens := refs(settles)
	sql, args := statement(part, variant{}, []parameter{
		{"ids", ids},
		{"tokens", tokens},
		{"causes", column(settles, func(f *Failure) string { return f.Cause.String() })},
		{"history", s.home.History},
	})
	return s.changed(ctx, part, sql, args...)
}

// Hold is an item that can't be sent as it is, under the claim Ref. Cause.Code becomes the quarantine reason.
type Hold struct {
	Ref
	Cause
	First bool // Item.FirstAttempt
}

// Quarantine records that the items must not be sent as they are (T6). It returns the ids that it changed.
func (s *Store) Quarantine(ctx context.Context, settles []Hold) ([]int64, error) {
	settles, ids, tokens := refs(settles)
	sql, args := statement("quarantine", variant{}, []parameter{
		{"ids", ids},
		{"tokens", tokens},
		{"causes", column(settles, func(h *Hold) string { return h.Cause.String() })},
		{"firsts", column(settles, func(h *Hold) bool { return h.First })},
		{"reasons", column(settles, func(h *Hold) string { return h.code() })},
		{"history", s.home.History},
	})
	return s.changed(ctx, "quarantine", sql, args...)
}

// Overtaken returns how many of the claims are no longer valid because their items were claimed again.
func (s *Store) Overtaken(ctx context.Context, claims []Ref) (n int, err error) {
	_, ids, tokens := refs(claims)
	return fetch.Value[int](ctx, s.db, "count late outcomes", `
SELECT count(*)
  FROM unnest($1::bigint[], $2::bigint[]) AS s (id, token)
  JOIN weir.deliveries d ON d.id = ANY (ARRAY[s.id])
 WHERE d.lease_token <> s.token`, ids, tokens)
}

var standingSQL = `
SELECT d.id, d.lease_token
  FROM unnest($1::bigint[], $2::bigint[]) AS s (id, token)
  JOIN weir.deliveries d ON d.id = ANY (ARRAY[s.id])
 WHERE d.lease_token = s.token
   AND d.state = 'leased'
   AND ` + atHome("$3")

// Standing returns those of the claims that are still valid. After a statement that should have settled them, these are
// the items that it skipped.
func (s *Store) Standing(ctx context.Context, claims []Ref) (map[Ref]bool, error) {
	_, ids, tokens := refs(claims)
	valid, err := fetch.Structs[Ref](ctx, s.db, "find sent items whose outcome isn't saved", standingSQL, ids, tokens, s.home.History)
	return setOf(valid), err
}

// Renew makes the claims' leases expire at now + lease (T15). It is for items whose outcomes are known but can't be
// saved yet. The tokens stay the same, and the caller must not send the items again under these claims.
func (s *Store) Renew(ctx context.Context, claims []Ref, lease time.Duration) error {
	_, ids, tokens := refs(claims)
	sql, args := statement("renew", variant{}, []parameter{
		{"ids", ids},
		{"tokens", tokens},
		{"lease_seconds", toSeconds(lease)},
		{"history", s.home.History},
	})
	_, err := s.changed(ctx, "renew", sql, args...)
	return err
}
