package compare

import (
	"context"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"
	"github.com/weir-relay/weir/machine"
)

const acknowledgeSQL = `
WITH noted AS (
    UPDATE weir.drifts
       SET acknowledged_by = $6,
           acknowledge_reason = $7,
           next_check_at = clock_timestamp()
     WHERE ` + lane.KeySQL + `
       AND resolved_at IS NULL
)
INSERT INTO weir.acknowledgements (exporter, mode, meter, customer, hour, actor, reason, expected, found, events, value, last_at, last_value, was_at, was_value, item_id)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8::numeric, $9::numeric, $10, $11::numeric, $12, $13::numeric, $14, $15::numeric, $16)
RETURNING id`

// Acknowledge records who has explained a difference. It adds a surplus of the provider, which may be negative, to this database's part of the bucket.
func Acknowledge(ctx context.Context, d *lane.Shard, tx pgx.Tx, f *Comparison, difference decimal.Decimal, by machine.Operator,
	item *int64) (id int64, err error) {
	known := f.Bucket.Parts[d.Label]
	var events int64
	value := decimal.Zero
	wasAt, wasValue := latest(known, f.Found)
	lastAt, lastValue := wasAt, wasValue
	switch f.Formula {
	case ledger.Count:
		events = difference.IntPart()
	case ledger.Last:
		// The hour's end is later than any of its items.
		lastAt = new(f.Hour.Add(3599e9))
		lastValue = new(f.Found.String())
	default:
		value = difference
	}
	if err := recordDrift(ctx, d, tx, f); err != nil {
		return 0, err
	}
	surplus := gain{Key: f.Key, Known: known, Events: events, Value: value, LastAt: lastAt, LastValue: lastValue}
	if err := addToBuckets(ctx, d, tx, surplus); err != nil {
		return 0, err
	}
	err = tx.QueryRow(ctx, acknowledgeSQL, d.Args(f.Key, by.Actor, by.Reason,
		f.Expected, f.Expected.Add(difference), events, value, lastAt, lastValue, wasAt, wasValue, item)...).Scan(&id)
	return id, err
}
