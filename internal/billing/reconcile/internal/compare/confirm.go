package compare

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// ErrChanged rolls a confirmation back: a bucket no longer holds what was compared. A later round compares it again.
var ErrChanged = errors.New("the hour's items have changed since it was compared")

// ConfirmAll confirms the items of buckets, one portion a transaction. Each database's weir.buckets has only what is
// confirmed in that database. So after a crash between two portions or databases the total is the same.
//
// ORDER: an item that a twin stands for is confirmed after all others. A confirmed twin then proves that a bucket has
// the value.
//
// Errors: ErrChanged; stuckrows.RowErrors, after the other items are confirmed.
func ConfirmAll(ctx context.Context, all lane.Shards, buckets []*Bucket) (confirmed int, err error) {
	for _, repeats := range []bool{false, true} {
		shares := map[*lane.Shard][]Share{}
		for _, b := range buckets {
			for _, s := range b.Shares {
				if s.Repeats == repeats {
					shares[s.In] = append(shares[s.In], s)
				}
			}
		}
		var refused stuckrows.RowErrors
		for _, d := range all {
			for some := range slices.Chunk(shares[d], lane.PortionSize) {
				n, err := confirmShares(ctx, d, some)
				confirmed += n
				d.Metrics.Confirmed.Add(float64(n))
				if refused.Keep(err) != nil {
					return confirmed, d.Wrap(err)
				}
			}
		}
		if len(refused) > 0 {
			return confirmed, refused
		}
	}
	return confirmed, nil
}

// confirmShares confirms items, and adds them to the database's parts of their buckets.
func confirmShares(ctx context.Context, d *lane.Shard, shares []Share) (confirmed int, err error) {
	var changed error
	confirm := func(tx machine.DB, shares []Share) (int, error) {
		claims := make([]machine.Ref, len(shares))
		for i, s := range shares {
			claims[i] = s.Ref
		}
		ids, err := machine.NewStore(tx, machine.DefaultPolicy()).ConfirmEach(ctx, claims)
		if err != nil || len(claims) == 0 {
			return 0, cmp.Or(changed, err) // a change ends Apart, since it is no row's fault
		}
		err = ErrChanged // another round has confirmed some of the items, or a report has rejected one
		if len(ids) == len(claims) {
			err = AddShares(ctx, d, tx, shares)
		}
		if errors.Is(err, ErrChanged) {
			changed = err
		}
		return len(ids), err
	}
	parts, err := stuckrows.Each(ctx, d.DB, shares, func(s Share) int64 { return s.ID }, confirm)
	for _, n := range parts {
		confirmed += n
	}
	return confirmed, err
}

// AddShares adds items that tx has confirmed to the database's parts of their buckets, or returns ErrChanged.
func AddShares(ctx context.Context, d *lane.Shard, tx machine.DB, shares []Share) error {
	next := map[*Bucket]ledger.Total{}
	for len(shares) > 0 {
		b := shares[0].of
		n := 1
		for n < len(shares) && shares[n].of == b {
			n++
		}
		total, begun := next[b]
		if !begun {
			total = b.Parts[d.Label]
		}
		next[b] = tally(total, shares[:n])
		shares = shares[n:]
	}
	var gains []gain
	for b, total := range next {
		known := b.Parts[d.Label]
		g := gain{Key: b.Key, Known: known, Events: total.Events - known.Events, Value: total.Sum.Sub(known.Sum)}
		g.LastAt, g.LastValue = latest(total, b.found)
		gains = append(gains, g)
	}
	if err := addToBuckets(ctx, d, tx, gains...); err != nil {
		return err
	}
	for b, total := range next {
		b.Parts[d.Label] = total
	}
	return nil
}

// gain is what is added to a database's part of a bucket.
type gain struct {
	lane.Key
	Known     ledger.Total    `json:"known"` // what the part held when it was compared
	Events    int64           `json:"events"`
	Value     decimal.Decimal `json:"value"`
	LastAt    *time.Time      `json:"last_at"`
	LastValue *string         `json:"last_value"`
}

// addToBucketsSQL returns how many of the buckets still held what was compared.
const addToBucketsSQL = `
WITH gains AS (
    SELECT *
      FROM unnest($2::text[], $3::text[], $4::text[], $5::timestamptz[], $6::bigint[], $7::text[]::numeric[],
                  $8::timestamptz[], $9::text[]::numeric[], $10::bigint[], $11::text[]::numeric[])
           AS g (mode, meter, customer, hour, events, value, last_at, last_value, known_events, known_value)
), added AS (
    INSERT INTO weir.buckets AS b (exporter, mode, meter, customer, hour, events, value, last_at, last_value)
    SELECT $1, mode, meter, customer, hour, events, value, last_at, last_value
      FROM gains
     ORDER BY 2, 3, 4, 5
        ON CONFLICT (exporter, mode, meter, customer, hour) DO UPDATE
       SET events = b.events + excluded.events,
           value = b.value + excluded.value,
           last_at = excluded.last_at,
           last_value = excluded.last_value,
           updated_at = clock_timestamp()
 RETURNING mode, meter, customer, hour, events, value
)
SELECT count(*)
  FROM (TABLE added
        INTERSECT
        SELECT mode, meter, customer, hour, events + known_events, value + known_value
          FROM gains) AS expected`

// addToBuckets returns ErrChanged if a bucket has changed, and tx must then be rolled back. So of two rounds at the same
// time, only one succeeds.
func addToBuckets(ctx context.Context, d *lane.Shard, tx machine.DB, gains ...gain) error {
	var keys lane.KeyColumns
	var events, knownEvents []int64
	var values, knownValues []string
	var lastTimes []*time.Time
	var lastValues []*string
	for _, g := range gains {
		keys.Add(g.Key)
		events = append(events, g.Events)
		values = append(values, g.Value.String())
		lastTimes = append(lastTimes, g.LastAt)
		lastValues = append(lastValues, g.LastValue)
		knownEvents = append(knownEvents, g.Known.Events)
		knownValues = append(knownValues, g.Known.Sum.String())
	}
	args := keys.Args(d.Config.Exporter, events, values, lastTimes, lastValues, knownEvents, knownValues)
	unchanged, err := fetch.Value[int](ctx, tx, "update the hour's confirmed sum", addToBucketsSQL, args...)
	if err == nil && unchanged != len(gains) {
		return ErrChanged
	}
	return err
}

// latest returns the latest second and its value as text; of several values, the one that equals found. Both are nil if
// there is no event, or if it was cancelled.
func latest(t ledger.Total, found decimal.Decimal) (at *time.Time, value *string) {
	numbers := t.Numbers(ledger.Last)
	if len(t.Latest) == 0 || len(numbers) == 0 {
		return nil, nil
	}
	return &t.Latest[0].At, new(proof.Nearest(numbers, found).String())
}
