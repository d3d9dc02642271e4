package compare

import (
	"cmp"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Portion is at most lane.PortionSize accepted items of one database.
type Portion struct {
	In     *lane.Shard
	Shares []Share
	IDs    []int64
}

// Share is what one accepted item adds to its bucket.
type Share struct {
	machine.Ref // the claim under which it was accepted
	ledger.Event
	In      *lane.Shard
	of      *Bucket
	sibling *ledger.Sibling
	Back    bool // it cancels this usage
	Repeats bool // it adds nothing: a twin counts in its place, or it is void
}

// tally adds shares to a total.
func tally(known ledger.Total, shares []Share) (t ledger.Total) {
	t.Plus(known)
	for _, s := range shares {
		switch {
		case s.Repeats:
		case s.Back:
			t.Cancel(s.Event)
		default:
			t.Add(s.Event)
		}
	}
	return t
}

// Answer is what the provider has said about a bucket.
type Answer struct {
	formula ledger.Formula
	found   decimal.Decimal // without what weir has sent under the customer's other names
	refusal error           // why it gives no sum, or nil
}

// Bucket is what all databases know about a bucket.
type Bucket struct {
	lane.Key
	Answer
	Confirmed ledger.Total            // by earlier rounds
	Shards    lane.Shards             // the databases that have anything of it, by label
	Parts     map[string]ledger.Total // what each of them has confirmed
	Shares    []Share                 // of its accepted items
	Oldest    time.Time               // when the first of them was accepted
	Shared    bool                    // the provider's sum also has what weir sent under another name of the customer
	aliased   decimal.Decimal         // how much that is
	Drifted   bool                    // a drift is unresolved
	inFlight  bool                    // an item may be on its way to the provider, or may have arrived only just now
	until     time.Time               // when it can be compared, as far as that is known
	doubts    []UncertainItem         // uncertain items
	reported  []UncertainItem         // uncertain items that the sum needn't decide: an error report names them, or they have a twin
	refused   []UncertainItem         // rejected items, for an explanation

	aliasedEvents int64           // how many events aliased has
	corrected     decimal.Decimal // what the negative values among Confirmed take off, if recount has read that
}

// Add adds an accepted item: usage, or the cancellation of usage.
func (b *Bucket) Add(in *lane.Shard, s Share) {
	s.In = in
	s.of = b
	b.Shares = append(b.Shares, s)
	b.Concerns(in)
}

// Portions divides the accepted items, and keeps their order.
func (b *Bucket) Portions() (all []Portion) {
	for i, s := range b.Shares {
		if i == 0 || b.Shares[i-1].In != s.In || len(all[len(all)-1].IDs) == lane.PortionSize {
			all = append(all, Portion{In: s.In})
		}
		p := &all[len(all)-1]
		p.Shares = append(p.Shares, s)
		p.IDs = append(p.IDs, s.ID)
	}
	return all
}

// WaitsSince notes that an item of the bucket has waited since t.
func (b *Bucket) WaitsSince(t time.Time) { b.Oldest = ledger.Earlier(cmp.Or(b.Oldest, t), t) }

// Concerns notes that a database has something of the bucket.
func (b *Bucket) Concerns(d *lane.Shard) {
	if !slices.Contains(b.Shards, d) {
		b.Shards = append(b.Shards, d)
		slices.SortFunc(b.Shards, func(x, y *lane.Shard) int { return cmp.Compare(x.Label, y.Label) })
	}
}

// IDs returns the accepted items of one database.
func (b *Bucket) IDs(label string) (ids []int64) {
	for _, s := range b.Shares {
		if s.In.Label == label {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

// Expected returns what weir has sent into the bucket.
func (b *Bucket) Expected() ledger.Total { return tally(b.Confirmed, b.Shares) }

// HasTwins reports whether one of the bucket's items adds nothing, since another one counts in its place.
func (b *Bucket) HasTwins() bool {
	return slices.ContainsFunc(b.Shares, func(s Share) bool { return s.Repeats })
}
