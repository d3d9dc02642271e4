package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/compare"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/internal/delivery/unverified"
	"github.com/weir-relay/weir/machine"
)

// The sums decide about the items that Stripe's stream may have dropped: see package unverified.

// HurryUnvouched makes the first candidates of their buckets.
func HurryUnvouched(ctx context.Context, r *lane.Run, s compare.Scope, candidates map[lane.Key]*compare.Bucket) error {
	return r.Each(func(d *lane.Shard) error {
		ids, err := unverified.Items(ctx, d.DB, r.Config.Exporter)
		if err != nil || len(ids) == 0 {
			return err
		}
		return lane.Shards{d}.EachUsed(ctx, ledger.ByID(ids), func(e *ledger.Entry) {
			if k := lane.KeyOf(e); s.Contains(k) && (candidates[k] != nil || e.Accepted.Before(d.Limit)) {
				compare.BucketAt(candidates, k).Oldest = time.Unix(0, 0)
			}
		})
	})
}

// rejectDropped rejects those of an hour's unvouched items that make up exactly what the provider lacks. It reports whether
// it has; the hour then agrees without them.
func (r *Repairer) rejectDropped(ctx context.Context, f *compare.Comparison) (agrees bool, err error) {
	b := f.Bucket
	hasOtherCause := f.InDoubt || len(f.Doubts) > 0 || b.Shared || b.HasTwins() || len(b.Shards) != 1
	if hasOtherCause || f.Formula == ledger.Last || !f.Found.LessThan(f.Expected) {
		return false, nil
	}
	d := b.Shards[0]
	suspects, err := unvouchedIn(ctx, d, b)
	if err != nil {
		return false, err
	}
	dropped := latestThatMake(f.Expected.Sub(f.Found), suspects, f.Formula)
	if len(dropped) == 0 {
		return false, nil
	}
	err = reject(ctx, d, f, dropped)
	if errors.Is(err, compare.ErrChanged) {
		return false, nil
	}
	if err != nil {
		return false, fetch.Wrap("reject the items that the stream has dropped", err)
	}
	r.Config.Logger.Warn("reconcile: the provider's stream has dropped items; they are rejected",
		"customer", f.Customer, "meter", f.Meter, "hour", f.Hour, "amount", f.Expected.Sub(f.Found).String(),
		"items", len(dropped), "hint", "run weir queue")
	isDropped := map[int64]bool{}
	for _, e := range dropped {
		isDropped[e.ID] = true
	}
	b.Shares = slices.DeleteFunc(b.Shares, func(s compare.Share) bool { return isDropped[s.ID] })
	f.Items = len(b.Shares)
	f.Expected = f.Found
	f.Status = proof.Agrees
	f.Why = ""
	f.Candidates = nil
	return true, nil
}

// unvouchedIn returns a bucket's unvouched items, the latest first.
func unvouchedIn(ctx context.Context, d *lane.Shard, b *compare.Bucket) (found []ledger.Entry, err error) {
	all, err := unverified.Items(ctx, d.DB, d.Config.Exporter)
	if err != nil {
		return nil, err
	}
	slices.Sort(all)
	ids := slices.DeleteFunc(b.IDs(d.Label), func(id int64) bool {
		_, isUnvouched := slices.BinarySearch(all, id)
		return !isUnvouched
	})
	if len(ids) == 0 {
		return nil, nil
	}
	err = lane.Shards{d}.EachUsed(ctx, ledger.ByID(ids), func(e *ledger.Entry) { found = append(found, *e) })
	slices.SortFunc(found, func(x, y ledger.Entry) int { return cmp.Or(y.Accepted.Compare(x.Accepted), cmp.Compare(y.ID, x.ID)) })
	return found, err
}

// latestThatMake returns the latest items that add up to an amount, or nil. Batches overtake each other, so it passes over
// an item that is too large, but only if all have the same dimensions: the bill is then the same whichever were dropped.
func latestThatMake(amount decimal.Decimal, items []ledger.Entry, formula ledger.Formula) (chosen []ledger.Entry) {
	alike := !slices.ContainsFunc(items, func(e ledger.Entry) bool { return dimensionsOf(&e.Item) != dimensionsOf(&items[0].Item) })
	for _, e := range items {
		weight := proof.Weight(e.Value, formula)
		if weight.GreaterThan(amount) && !alike {
			return nil
		}
		if weight.GreaterThan(amount) {
			continue
		}
		chosen = append(chosen, e)
		if amount = amount.Sub(weight); amount.IsZero() {
			return chosen
		}
	}
	return nil
}

// reject rejects all of the items, or none.
func reject(ctx context.Context, d *lane.Shard, f *compare.Comparison, items []ledger.Entry) error {
	to := machine.Destination{Exporter: d.Config.Exporter, Mode: f.Mode}
	cause := machine.Cause{
		Code: "missing_at_provider",
		Detail: fmt.Sprintf("the meter event stream accepted this item just before the regular API refused a similar one, "+
			"and the provider has %s for the hour where weir sent %s", f.Found, f.Expected),
	}
	var refusals []machine.Refusal
	for _, e := range items {
		to.Account = cmp.Or(e.Account, to.Account)
		refusals = append(refusals, machine.Refusal{Identity: e.Identity, Cause: cause})
	}
	return pgx.BeginFunc(ctx, d.DB, func(tx pgx.Tx) error {
		rejected, err := machine.NewStore(tx, machine.DefaultPolicy()).Report(ctx, to, refusals)
		if err == nil && len(rejected) != len(refusals) {
			return compare.ErrChanged
		}
		return err
	})
}
