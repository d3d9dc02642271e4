package reconcile

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/machine"
)

// row is an item as the reconciler reads it: with the columns that buckets need.
type row struct {
	item     machine.Item
	state    machine.State
	accepted time.Time // zero if it isn't
	since    time.Time // when an uncertain item became so, or a little later, here or in a lost history
	refused  bool      // rejected by the response to its only attempt: the provider can't have counted it
	repeated bool      // it may have been sent after the provider had forgotten its identifier; only byIDSQL sets it
}

const (
	columns = place + `, false, ` + intent

	place = `d.id, d.state, d.lease_token, d.accepted_at, greatest(d.next_attempt_at, (SELECT h.since FROM weir.home h WHERE h.one)),
       d.state = 'rejected' AND d.from_state = 'leased' AND d.attempts <= 1`
	intent = `d.first_attempt_at IS NULL, d.cleared_at, o.inserted_at, o.tenant_key, o.exporter, o.subject_kind, o.subject_ref,
       o.destination_account, o.mode, o.mapping_version, o.identity, o.payload, ` + machine.FeatureRuleSQL
	// A provider recognises a resend for a day. Only a person's decision sends an item later than that, and nothing
	// else can make an item count twice.
	repeated = `(coalesce(d.accepted_at - d.first_attempt_at > interval '23 hours', false)
       OR EXISTS (SELECT FROM weir.operations p WHERE p.item_id = d.id AND p.action = 'recover' AND p.to_state = 'pending'))`
)

// Uses deliveries_awaiting_idx, which otherwise holds only items that were rejected after they had been accepted.
const awaitingSQL = `
SELECT ` + columns + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id
 WHERE d.accepted_at >= $2
   AND d.accepted_at IS NOT NULL
   AND d.confirmed_at IS NULL
   AND d.state = 'accepted'
   AND d.exporter = $1`

// An item that was never attempted can't be at the provider.
const inFlightSQL = `
SELECT ` + columns + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id
 WHERE d.open
   AND d.exporter = $1
   AND d.first_attempt_at IS NOT NULL`

// An uncertain item without an attempt may have been sent by another copy of this database.
const uncertainSQL = `
SELECT ` + columns + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id
 WHERE d.attention
   AND d.exporter = $1
   AND (d.state = 'uncertain' OR d.state = 'rejected' AND d.first_attempt_at IS NOT NULL)`

const byIDSQL = `
SELECT ` + place + `, ` + repeated + `, ` + intent + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id
 WHERE d.id = ANY ($1::bigint[])`

const acceptedSQL = `
SELECT ` + columns + `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = d.id
 WHERE d.id = ANY ($1::bigint[])
   AND d.state = 'accepted'`

const byIdentitySQL = `
SELECT ` + columns + `
  FROM weir.outbox o
  JOIN weir.deliveries d ON d.id = o.id
 WHERE o.identity = ANY ($1::bytea[])`

// each calls do for each item that the statement returns.
func (r *site) each(ctx context.Context, do func(*row) error, sql string, args ...any) error {
	rows, err := r.DB.Query(ctx, sql, args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	for rows.Next() {
		var v row
		var accepted, cleared pgtype.Timestamptz
		var identity []byte
		it := &v.item
		err := rows.Scan(&it.ID, &v.state, &it.Token, &accepted, &v.since, &v.refused, &v.repeated,
			&it.Untried, &cleared, &it.InsertedAt, &it.TenantKey, &it.Exporter, &it.SubjectKind, &it.SubjectRef,
			&it.Account, &it.Mode, &it.MappingVersion, &identity, (*[]byte)(&it.Payload), (*[]byte)(&it.FeatureRule))
		if err != nil {
			return err
		}
		copy(it.Identity[:], identity)
		v.accepted, it.ClearedAt = accepted.Time, cleared.Time
		if err := do(&v); err != nil {
			return err
		}
	}
	return rows.Err()
}

const confirmedSQL = `
SELECT hour, events, value::text, last_at, last_value::text
  FROM weir.buckets
 WHERE exporter = $1
   AND mode = $2
   AND meter = $3
   AND customer = $4
   AND hour >= $5
   AND hour < $6`

// confirmed returns the totals that earlier rounds have confirmed of a series, by hour.
func (r *site) confirmed(ctx context.Context, s series, from, to time.Time) (map[int64]total, error) {
	rows, err := r.DB.Query(ctx, confirmedSQL, r.config.Exporter, s.mode, s.meter, s.customer, from, to)
	out := map[int64]total{}
	var hour time.Time
	var events int64
	var value string
	var lastAt *time.Time
	var lastValue *string
	err = machine.Each("read buckets", rows, err, []any{&hour, &events, &value, &lastAt, &lastValue}, func() error {
		t := total{events: events}
		var err error
		if t.sum, err = decimal.NewFromString(value); err != nil {
			return err
		}
		if lastAt != nil && lastValue != nil {
			v, err := decimal.NewFromString(*lastValue)
			if err != nil {
				return err
			}
			t.last = []moment{{lastAt.Unix(), v}}
		}
		out[hour.Unix()] = t
		return nil
	})
	return out, err
}
