package reconcile

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/rounds"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// ConfirmInvoiced confirms items that invoices account for, and their twins, without a request. An invoice.Keeper calls
// it. levels has the meters that count the last value. It leaves the hours that only their own sums can decide.
func (r *Reconciler) ConfirmInvoiced(ctx context.Context, items []*ledger.Entry, levels map[string]bool) error {
	if len(items) == 0 {
		return nil
	}
	p, err := r.lane.Reach(ctx)
	if err != nil {
		return err
	}
	// The items were read a moment ago, and their claims are the fence. Twins have to be looked up in any case.
	if len(p.Shards) == 1 {
		err := confirmInvoiced(ctx, p, items, levels, (*ledger.Entry).AsStored)
		if !errors.Is(err, compare.ErrChanged) {
			return err
		}
	}
	err = confirmInvoiced(ctx, p, items, levels, func(*ledger.Entry) bool { return false })
	if errors.Is(err, compare.ErrChanged) { // a round of sums came first, and the line is looked at again
		return nil
	}
	return err
}

// confirmInvoiced makes one attempt. It reads the items again, unless they are trusted.
func confirmInvoiced(ctx context.Context, r *lane.Run, items []*ledger.Entry, levels map[string]bool,
	trusted func(*ledger.Entry) bool) error {
	buckets, err := collectInvoiced(ctx, r, items, trusted)
	if err != nil || len(buckets) == 0 {
		return err
	}
	// In the order of the items, Postgres finds each row next to the one before.
	ordered := slices.SortedFunc(maps.Values(buckets), func(a, b *compare.Bucket) int {
		return cmp.Compare(a.Shares[0].ID, b.Shares[0].ID)
	})
	var keys lane.KeyColumns
	for _, b := range ordered {
		keys.Add(b.Key)
	}
	if err := r.Each(func(d *lane.Shard) error { return readParts(ctx, d, keys, buckets) }); err != nil {
		return err
	}
	if err := compare.FindTwins(ctx, r.Shards, buckets); err != nil {
		return err
	}
	forgotten := r.Shards[0].Now.Add(-r.Config.Keep)
	ordered = slices.DeleteFunc(ordered, func(b *compare.Bucket) bool { // weir.buckets keeps the one level that the provider has
		return levels[b.Meter] && len(b.Expected().Numbers(ledger.Last)) != 1 && b.Hour.After(forgotten)
	})
	_, confirmErr := compare.ConfirmAll(ctx, r.Shards, ordered)
	err = r.Each(func(d *lane.Shard) error {
		var confirmed []int64
		if confirmErr == nil {
			for _, b := range ordered {
				confirmed = append(confirmed, b.IDs(d.Label)...)
			}
		}
		_, err := d.DB.Exec(ctx, unlistFinishedSQL, keys.Args(r.Config.Exporter, confirmed)...)
		return fetch.Wrap("remove finished entries", err)
	})
	if err != nil {
		return err
	}
	return confirmErr
}

// collectInvoiced returns the buckets of items and their twins. It leaves out an item that turns out to have another
// claim by now, and the hours that differ or have items in doubt: an invoice shows neither hours nor dimensions.
func collectInvoiced(ctx context.Context, r *lane.Run, items []*ledger.Entry, trusted func(*ledger.Entry) bool,
) (map[Key]*compare.Bucket, error) {
	buckets := map[Key]*compare.Bucket{}
	added := make(map[int64]bool, len(items)) // two lines may offer the same item
	reread := map[ledger.Likeness]*ledger.Entry{}
	for _, e := range items {
		if !trusted(e) {
			reread[e.Likeness(r.Config.Local)] = e
		} else if e.State == machine.Accepted && !added[e.ID] {
			added[e.ID] = true
			compare.BucketAt(buckets, lane.KeyOf(e)).Add(r.Shards[0], compare.ShareOf(r.Shards[0], e))
		}
	}
	err := r.Each(func(d *lane.Shard) error {
		if len(reread) == 0 {
			return nil
		}
		return d.Changes(ctx, ledger.AcceptedCopies(slices.Collect(maps.Values(reread))), func(e *ledger.Entry) {
			it := reread[e.Likeness(r.Config.Local)]
			if it != nil && (it.Ref() == e.Ref() || len(r.Shards) > 1 && it.Database != e.Database) {
				compare.BucketAt(buckets, lane.KeyOf(e)).Add(d, compare.ShareOf(d, e))
			}
		})
	})
	if err != nil {
		return nil, err
	}
	if err := compare.EachDrift(ctx, r.Shards, compare.Scope{}, func(d compare.Drift) { delete(buckets, d.Key) }); err != nil {
		return nil, err
	}
	return buckets, r.EachUsed(ctx, ledger.InDoubt, func(e *ledger.Entry) { delete(buckets, lane.KeyOf(e)) })
}

const (
	partsSQL = `
SELECT k.*, b.*
  FROM ` + lane.KeysSQL + `,
       LATERAL (SELECT events, value, last_at, last_value FROM weir.buckets ` + lane.OfKeySQL + `) b`

	// unlistFinishedSQL needn't look up the items $6, which have just been confirmed.
	unlistFinishedSQL = `
DELETE FROM weir.awaiting o
 WHERE id = ANY (ARRAY(SELECT id FROM ` + lane.KeysSQL + `, LATERAL (SELECT id FROM weir.awaiting ` + lane.OfKeySQL + `) a))
   AND (NOT EXISTS (SELECT FROM unnest(o.items) AS i (id) WHERE i.id NOT IN (SELECT unnest($6::bigint[])))
        OR ` + rounds.FinishedSQL + `)`
)

// readParts adds what the database has confirmed of buckets.
func readParts(ctx context.Context, d *lane.Shard, keys lane.KeyColumns, buckets map[Key]*compare.Bucket) error {
	var k Key
	var known ledger.Total
	var lastAt *time.Time
	var last decimal.NullDecimal
	columns := []any{&k.Mode, &k.Meter, &k.Customer, &k.Hour, &known.Events, &known.Sum, &lastAt, &last}
	return fetch.Rows(ctx, d.DB, "read buckets", partsSQL, keys.Args(d.Config.Exporter)...).Each(columns, func() error {
		k.Hour = k.Hour.UTC()
		known.Latest = nil
		if lastAt != nil {
			known.Latest = []ledger.Event{{Value: last.Decimal, At: *lastAt}}
		}
		b := buckets[k]
		b.Concerns(d)
		b.Parts[d.Label] = known
		b.Confirmed.Plus(known)
		return nil
	})
}
