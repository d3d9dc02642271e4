package machine

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Order is the ordering policy of a lane: which items have to wait for earlier ones.
type Order string

// The ordering policies. None of them orders concurrent producers: if an item commits after one with a higher id was
// sent, it comes after that. Producers that need more must serialise the transactions that enqueue one key.
const (
	// BestEffort sends in id order. No item waits.
	BestEffort Order = "best_effort"
	// PerKey sends an item after all earlier open items with the same source and order_key. Items without a key don't
	// wait.
	PerKey Order = "per_key"
	// PerSource sends an item after all earlier open items with the same source, whatever their keys.
	PerSource Order = "per_source"
	// StopTheLine sends one item at a time, the earliest open one. It sends none while an item that was sent waits for
	// a person: uncertain, rejected or quarantined, and not abandoned. Replacements go first.
	StopTheLine Order = "stop_the_line"
)

// Orders lists the policies.
var Orders = []Order{BestEffort, PerKey, PerSource, StopTheLine}

// inLine reports whether other items may wait for this one.
func (o Order) inLine(it Item) bool {
	return o == StopTheLine || o == PerKey && it.OrderKey != "" || o == PerSource && it.Source != ""
}

// hasLines reports whether the policy divides a lane into many lines. Claims may then take runs.
func (o Order) hasLines() bool { return o == PerKey || o == PerSource }

// check returns an error unless o is a policy, or "".
func (o Order) check() error {
	if o != "" && !slices.Contains(Orders, o) {
		return fmt.Errorf("there is no order %q: use one of %q", o, Orders)
	}
	return nil
}

// Runs limits the runs of a claim. A run is the first item of a line and those that follow it without a gap. The
// claimer must send them in order, and hand back all that come after one that isn't accepted, or that the claim hasn't
// returned since one of its rows is broken. The zero Runs claims only the first items.
//
// Only items without an earlier attempt form a run. So after a failure or a crash each item goes alone, and an item that
// fails again and again costs those behind it nothing.
//
// Only PerKey and PerSource have runs, and only while the claimer has no Others. sql/runs.sql finds them.
type Runs struct {
	Length int // the most items in one run
	Items  int // the most items in all runs: each gets an equal share, and at least its first item
}

// Successors returns the items that may be next in line after items, which were settled. It returns none if the lane
// isn't ordered.
func (s *Store) Successors(ctx context.Context, c Claimer, items []Item) ([]int64, error) {
	if !slices.ContainsFunc(items, c.Order.inLine) {
		return nil, nil
	}
	sql, args := s.laneStatement(c, "successors", variant{order: c.Order}, []parameter{
		{"exporter", c.Exporter},
		{"sources", column(items, func(it *Item) string { return it.Source })},
		{"order_keys", column(items, func(it *Item) string { return it.OrderKey })},
	})
	heads, err := fetch.Values[*int64](ctx, s.db, "successors", sql, args...)
	if err != nil {
		return nil, err
	}
	var ids []int64
	for _, id := range heads {
		if id != nil {
			ids = append(ids, *id)
		}
	}
	return ids, nil
}

// Halts returns the item behind which a lane with StopTheLine stands still until a person has settled it, or 0.
func (s *Store) Halts(ctx context.Context, exporter string) (id int64, err error) {
	return fetch.Value[int64](ctx, s.db, "what stops the line", `
SELECT coalesce((SELECT d.id FROM weir.deliveries d
                  WHERE d.attention AND d.exporter = $1 AND d.lease_token > 0 AND d.quarantine_reason IS DISTINCT FROM 'removed'
                  ORDER BY d.id LIMIT 1), 0)`, exporter)
}
