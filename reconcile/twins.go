package reconcile

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/core/ledger"
)

// countOnce takes the items that a twin stands for out of the buckets' sums, and out of their doubts.
func (all sites) countOnce(ctx context.Context, buckets map[Key]*bucket) error {
	var siblings []*ledger.Sibling
	for _, b := range buckets {
		if len(b.sites) < 2 {
			continue
		}
		add := func(s *ledger.Sibling, found func(string, bool)) {
			s.Confirmed = b.parts
			s.Found = found
			siblings = append(siblings, s)
		}
		for _, p := range b.portions {
			for i, s := range p.shares {
				add(s.sibling, func(string, bool) { p.shares[i].repeats = true })
			}
		}
		for i, d := range b.doubts {
			add(d.sibling, b.doubts[i].repeat)
		}
	}
	if err := all.ledger().FindTwins(ctx, siblings, all[0].config.Local); err != nil {
		return err
	}
	for _, b := range buckets {
		for _, d := range b.doubts {
			if d.repeats {
				b.reported = append(b.reported, d)
			}
		}
		b.doubts = slices.DeleteFunc(b.doubts, func(d UncertainItem) bool { return d.repeats })
	}
	return nil
}

// repeat decides an item by its twin in a database.
func (d *UncertainItem) repeat(database string, removed bool) {
	d.repeats = true
	d.Verdict = Counted
	d.Why = "database " + database + " has sent the same item, and the provider has accepted it"
	if removed {
		d.Verdict = CannotTell
		d.Why = "database " + database +
			" had an item with the same identity: look for its identifier in the provider's log of requests"
	}
}
