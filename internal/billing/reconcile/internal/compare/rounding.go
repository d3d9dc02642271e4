package compare

import (
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// blur returns how far the provider's sum of the bucket may be off.
func (b *Bucket) blur(formula ledger.Formula, found decimal.Decimal) decimal.Decimal {
	values := []decimal.Decimal{b.Confirmed.Sum, b.aliased}
	for _, s := range b.Shares {
		values = append(values, s.Value)
	}
	for _, d := range b.doubts {
		values = append(values, d.Value)
	}
	whole := found.IsInteger()
	size := b.corrected.Add(b.corrected) // the net sum lacks each correction, and as much of the usage
	for _, v := range values {
		whole = whole && v.IsInteger()
		size = size.Add(v.Abs())
	}
	if whole || formula != ledger.Sum {
		return decimal.Zero
	}
	return proof.Blur(b.Confirmed.Events+b.aliasedEvents+int64(len(b.Shares)+len(b.doubts)), size)
}

// withoutHidden returns the bucket without the items that are so small that rounding could hide their loss.
func (b *Bucket) withoutHidden() *Bucket {
	off := b.blur(b.formula, b.found)
	rest := *b
	rest.Shares = slices.DeleteFunc(slices.Clone(b.Shares), func(s Share) bool {
		return !s.Value.IsZero() && s.Value.Abs().LessThan(off)
	})
	return &rest
}

// slight is more than rounding explains in all but huge sums.
var slight = decimal.New(1, -3)

// differsSlightly reports whether the bucket can be compared, and the provider's sum is off by next to nothing.
func (b *Bucket) differsSlightly() bool {
	if b.formula != ledger.Sum || b.refusal != nil || b.inFlight || b.is(b.found) {
		return false
	}
	return b.found.Sub(b.Expected().Sum).Abs().LessThan(slight)
}

// recount reads all items of a request's buckets that differ slightly. A round knows only the net sum of the confirmed
// items, and the items that weir.awaiting lists. That leaves out two things:
//
//   - The items that an earlier round has left to their invoice. Each is tiny, but together they may show.
//   - How large the confirmed values were. 2415.1 - 2415 is rounded like 2415, not like 0.1.
func recount(ctx context.Context, all lane.Shards, q lane.Request, covered map[lane.Key]*Bucket) error {
	buckets := map[lane.Key]*Bucket{}
	for _, k := range lane.KeysIn(covered, q) {
		if covered[k].differsSlightly() {
			buckets[k] = covered[k]
		}
	}
	if len(buckets) == 0 {
		return nil
	}
	if err := all.Each(func(d *lane.Shard) error { return addUnlisted(ctx, d, q, buckets) }); err != nil {
		return err
	}
	return FindTwins(ctx, all, buckets)
}

// addUnlisted gives some buckets of a request the accepted items that they lack, and their confirmed corrections.
func addUnlisted(ctx context.Context, d *lane.Shard, q lane.Request, buckets map[lane.Key]*Bucket) error {
	listed := map[int64]bool{}
	for _, b := range buckets {
		for _, id := range b.IDs(d.Label) {
			listed[id] = true
		}
	}
	from := time.Unix(q.From, 0)
	earliest := from.Add(-24 * time.Hour) // a lane quarantines usage that is further ahead
	items := ledger.OfCustomers([]string{q.Customer}).Since(from).Enqueued(earliest, d.Now)
	return lane.Shards{d}.EachUsed(ctx, items, func(e *ledger.Entry) {
		switch b := buckets[lane.KeyOf(e)]; {
		case b == nil, listed[e.ID]:
		case e.State == machine.Accepted:
			b.Add(d, ShareOf(d, e))
		case e.State == machine.Confirmed:
			b.corrected = b.corrected.Add(e.Corrections())
		}
	})
}
