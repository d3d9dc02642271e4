package compare

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
)

// A provider may have one sum for several names of a customer, while weir has a bucket for each name. So where a bucket
// differs, what weir has sent under the other names is taken off the provider's sum.

// deductAliases does that for the buckets of a response.
func deductAliases(ctx context.Context, all lane.Shards, a lane.Response, covered map[lane.Key]*Bucket) error {
	if len(a.Aliases) == 0 || a.Err != nil || a.Meter.Formula == ledger.Last { // levels replace each other: that is a difference
		return nil
	}
	names := ledger.Names(a.Aliases)
	others := map[lane.Key]*Bucket{}
	sharing := map[*Bucket][]*Bucket{}
	for _, k := range lane.KeysIn(covered, a.Request) {
		if b := covered[k]; !b.inFlight && (!b.is(b.found) || len(b.doubts) > 0) {
			for _, name := range names {
				k.Customer = name
				sharing[b] = append(sharing[b], BucketAt(others, k))
			}
		}
	}
	if len(others) == 0 {
		return nil
	}
	s := Scope{Among: others}
	err := all.Each(func(d *lane.Shard) error {
		_, err := Group(ctx, d, s, others, ledger.Awaiting(time.Unix(a.From, 0).Add(-lane.MostAhead)).Named(names))
		return err
	})
	if err != nil {
		return err
	}
	for _, name := range names {
		a.Customer = name
		if err := AddConfirmed(ctx, all, a.Request, s, others); err != nil {
			return err
		}
	}
	err = reread(ctx, all, others)
	for b, others := range sharing {
		b.deduct(others)
	}
	return err
}

// deduct takes other buckets off the provider's sum. While one of them isn't settled, it postpones the bucket.
func (b *Bucket) deduct(others []*Bucket) {
	for _, o := range others {
		b.inFlight = b.inFlight || o.inFlight || len(o.doubts) > 0
		if sent := o.Expected(); !sent.Empty() {
			b.Shared = true
			b.aliasedEvents += sent.Events
			b.aliased = b.aliased.Add(sent.Numbers(b.formula)[0])
		}
	}
	// Only the provider's whole sum has 15 digits that are right.
	if own := b.Expected().Numbers(b.formula)[0]; b.Shared && proof.Same(b.found, own.Add(b.aliased)) {
		b.found = own
	} else {
		b.found = b.found.Sub(b.aliased)
	}
}
