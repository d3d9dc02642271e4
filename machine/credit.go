package machine

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
)

// Rest is the part of an item's value that the provider's sum lacks. Of is the item's id, and Amount is less than its
// value.
type Rest struct {
	Of     int64
	Amount int64
}

// Credit marks items as accepted without sending them (T14, then T8), because the provider's sum already includes their
// amounts. It records f.Cause as the evidence, and returns the ids that it changed.
//
// If the sum includes only part of one item, Credit enqueues two new items for f.Rest. The first bills the missing
// amount. The second has the negative amount, and is marked as accepted without being sent, so that all items together
// still add up to what the producers enqueued.
//
// If the database refuses some rows, the other rows are still changed, and the error names the refused ones.
func (s *Store) Credit(ctx context.Context, f Finding) ([]int64, error) {
	parts, err := stuckrows.Each(ctx, s.db, f.IDs, func(id int64) int64 { return id }, func(tx DB, ids []int64) ([]int64, error) {
		store := s.on(tx)
		credited, err := store.credit(ctx, f, ids)
		if err == nil && slices.Contains(credited, f.Rest.Of) {
			err = store.billRest(ctx, f)
		}
		return credited, err
	})
	return slices.Concat(parts...), err
}

const claimsSQL = `
SELECT d.id, d.lease_token, (SELECT identity FROM weir.outbox WHERE id = d.id) FROM weir.deliveries d WHERE d.id = ANY ($1::bigint[])`

// credit must run in a transaction.
func (s *Store) credit(ctx context.Context, f Finding, ids []int64) ([]int64, error) {
	ids, err := s.changed(ctx, "accept items whose usage the provider already has",
		distrustSQL, ids, f.At, s.home.History, toSeconds(f.Memory), f.Exposed, f.Cause.String())
	if err != nil {
		return nil, err
	}
	var recoveries []Recovery
	var identity []byte
	one := Recovery{To: Accepted, Why: f.Detail}
	err = fetch.Rows(ctx, s.db, "read the items to accept", claimsSQL, ids).Each([]any{&one.ID, &one.Token, &identity}, func() error {
		copy(one.Identity[:], identity)
		recoveries = append(recoveries, one)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return s.RecoverAll(ctx, recoveries, Operator{Actor: "weir", Reason: "a failover has lost commits, " +
		"and the provider already has this item's usage in its sum for the hour"})
}

const enqueueRestSQL = `
INSERT INTO weir.outbox (exporter, tenant_key, subject_kind, subject_ref, destination_account, mode, mapping_version, payload)
SELECT exporter, tenant_key, subject_kind, 'rest-of/weir_' || encode(identity, 'hex') || '/' || $2::text, destination_account, mode,
       mapping_version, jsonb_set(payload, '{value}', to_jsonb($3::bigint::text))
  FROM weir.outbox
 WHERE id = $1
RETURNING id, inserted_at`

func (s *Store) billRest(ctx context.Context, f Finding) error {
	const step = "enqueue the part of an item's usage that the provider lacks"
	var billed, offset int64
	var inserted time.Time
	if err := fetch.Rows(ctx, s.db, step, enqueueRestSQL, f.Rest.Of, "billed", f.Rest.Amount).One(&billed, &inserted); err != nil {
		return err
	}
	if err := fetch.Rows(ctx, s.db, step, enqueueRestSQL, f.Rest.Of, "offset", -f.Rest.Amount).One(&offset, &inserted); err != nil {
		return err
	}
	f.At = inserted.Add(time.Microsecond) // so that the finding also covers the two new items
	if _, err := s.changed(ctx, step, clearSQL, []int64{billed}, f.At, s.home.History, toSeconds(f.Memory)); err != nil {
		return err
	}
	credited, err := s.credit(ctx, f, []int64{offset})
	if err == nil && len(credited) == 0 { // fail the transaction: the negative item must never be sent
		return stuckrows.ErrUnchanged
	}
	return err
}
