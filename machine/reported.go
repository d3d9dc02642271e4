package machine

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// Reported is an item that a provider's error report names.
type Reported struct {
	ID       int64
	Identity [32]byte
	State    State
}

// LockReported returns the items that have one of the identities and belong to the destination from, and locks them
// until tx ends. The lock prevents a race with a relay that is accepting one of them. Either the acceptance commits
// first, and the caller can reject the item. Or the acceptance comes second, and finds the report that the caller has
// recorded.
func LockReported(ctx context.Context, tx pgx.Tx, from Destination, identities [][32]byte) ([]Reported, error) {
	return lockReported(ctx, tx, from, identities)
}

func lockReported(ctx context.Context, tx DB, from Destination, identities [][32]byte) ([]Reported, error) {
	if len(identities) == 0 {
		return nil, nil
	}
	named := column(identities, func(i *[32]byte) []byte { return i[:] })
	found, err := lockUnpacked(ctx, tx, from, named)
	// A row that hasn't been sent may be the duplicate of a packed item, and then the report is about the packed one.
	mayRepeat := func(r Reported) bool { return r.State == Pending || r.State == Quarantined }
	if err != nil || len(found) == len(named) && !slices.ContainsFunc(found, mayRepeat) {
		return found, err
	}
	if err := unpack(ctx, tx, named); err != nil {
		return nil, err
	}
	return lockUnpacked(ctx, tx, from, named)
}

func lockUnpacked(ctx context.Context, tx DB, from Destination, identities [][]byte) ([]Reported, error) {
	rows := fetch.Rows(ctx, tx, "read reported items", `
SELECT d.id, o.identity, d.state
  FROM weir.by_identities($1) o
  JOIN weir.deliveries d ON d.id = ANY (ARRAY[o.id])
 WHERE o.exporter = $2
   AND o.destination_account IN ('', $3)
   AND o.mode = $4
 ORDER BY d.id + 0
   FOR UPDATE OF d`, identities, from.Exporter, from.Account, from.Mode)
	return fetch.Fields(rows, func(r *Reported) []any { return []any{&r.ID, (*fetch.Digest)(&r.Identity), &r.State} })
}

// Original is the status of an item that a correction refers to.
type Original struct {
	State    State
	Exporter string
	Account  string // destination_account
	Mode     string
	// Age is the time since the first attempt, by the database's clock: the provider may have had the item for that
	// long, even if a later attempt was the first with a response. It is 0 if there was no attempt.
	Age time.Duration
}

// originalSQL prefers a packed item to a later row with the same identity, since that duplicate is never sent.
const originalSQL = `
SELECT state, exporter, destination_account, mode,
       coalesce(extract(epoch FROM clock_timestamp() - coalesce(first_attempt_at, accepted_at)), 0)::float8
  FROM weir.items_by_id(ARRAY[weir.packed_id($1), (SELECT id FROM weir.by_identity($1) LIMIT 1)])
 ORDER BY id
 LIMIT 1`

// Original finds an item by its identifier. It returns ErrNotFound if there is none, or if the identifier isn't weir's.
func (s *Store) Original(ctx context.Context, identifier string) (Original, error) {
	identity, ok := ParseIdentifier(identifier)
	if !ok {
		return Original{}, fmt.Errorf("original %q: %w", identifier, ErrNotFound)
	}
	var o Original
	err := fetch.Rows(ctx, s.db, "original", originalSQL, identity[:]).
		One(&o.State, &o.Exporter, &o.Account, &o.Mode, (*secondsColumn)(&o.Age))
	if errors.Is(err, pgx.ErrNoRows) {
		err = fmt.Errorf("original %s: %w", identifier, ErrNotFound)
	}
	return o, err
}

// ParseIdentifier returns the identity of an identifier. ok is false if the identifier isn't weir's.
func ParseIdentifier(identifier string) (identity [32]byte, ok bool) {
	digits, ok := strings.CutPrefix(identifier, "weir_")
	if !ok || len(digits) != hex.EncodedLen(len(identity)) || strings.ToLower(digits) != digits {
		return identity, false
	}
	_, err := hex.Decode(identity[:], []byte(digits))
	return identity, err == nil
}

// ReportApart is the fallback for an error report whose own transaction has failed. It rejects the accepted items that
// the report names, and returns the ids that it changed.
//
// If the database refuses some rows, the other items are still rejected, and the error names the refused rows.
func ReportApart(ctx context.Context, db DB, from Destination, refusals []Refusal) ([]int64, error) {
	type named struct {
		Refusal
		id int64
	}
	causes := map[[32]byte]Refusal{}
	for _, r := range refusals {
		causes[r.Identity] = r
	}
	var items []named
	var id int64
	var identity []byte
	err := fetch.Rows(ctx, db, "read reported items", `
SELECT id, identity FROM weir.by_identities($1)
 UNION ALL
SELECT id, identity FROM weir.packed_by_identity($1)
 ORDER BY 1`,
		column(refusals, func(r *Refusal) []byte { return r.Identity[:] })).Each([]any{&id, &identity}, func() error {
		items = append(items, named{causes[[32]byte(identity)], id})
		return nil
	})
	if err != nil {
		return nil, err
	}
	parts, err := stuckrows.Each(ctx, db, items, func(n named) int64 { return n.id }, func(db DB, items []named) ([]int64, error) {
		found, err := lockReported(ctx, db, from, column(items, func(n *named) [32]byte { return n.Identity }))
		if err != nil {
			return nil, err
		}
		found = slices.DeleteFunc(found, func(r Reported) bool { return r.State != Accepted })
		ids, err := NewStore(db, DefaultPolicy()).Report(ctx, from, column(items, func(n *named) Refusal { return n.Refusal }))
		if err == nil && len(ids) != len(found) {
			err = stuckrows.ErrUnchanged
		}
		return ids, err
	})
	return slices.Concat(parts...), err
}
