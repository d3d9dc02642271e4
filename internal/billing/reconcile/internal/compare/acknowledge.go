package compare

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// Fingerprint identifies the decision and the state of the bucket that a person saw. It differs if anything has changed
// since.
func (f *Comparison) Fingerprint(decision string) string {
	h := sha256.New()
	fmt.Fprintln(h, decision, f.Key, f.Formula, f.Status, f.Expected, f.Found, f.Bucket.Confirmed.Events, f.Bucket.Confirmed.Sum)
	claims := map[string][]machine.Ref{} // they were read in the order of the server's plan, which may change
	byID := func(a, b Share) int { return cmp.Compare(a.ID, b.ID) }
	for _, s := range slices.SortedFunc(slices.Values(f.Bucket.Shares), byID) {
		claims[s.In.Label] = append(claims[s.In.Label], s.Ref)
	}
	fmt.Fprintln(h, claims)
	for _, d := range f.Doubts {
		fmt.Fprintln(h, d.ID, d.Token, d.State)
	}
	return hex.EncodeToString(h.Sum(nil)[:6])
}

// Acknowledgeable returns why the provider's surplus in the bucket can't be acknowledged, or nil if it can.
func (f *Comparison) Acknowledgeable() error {
	if f.Status != proof.Differs || f.Side() != "provider" {
		return fmt.Errorf("acknowledge: the provider's sum is not above weir's, so there is no surplus to accept: for items " +
			"that the provider lacks, use --missing")
	}
	// Otherwise an uncertain item's usage would count as explained: the sum would prove that the item never arrived,
	// and weir would send it again.
	if n := len(f.Doubts); n > 0 {
		return fmt.Errorf("acknowledge: %d uncertain items of this hour may explain why the provider has more than weir: "+
			"resolve them first, with weir recover", n)
	}
	return nil
}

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
