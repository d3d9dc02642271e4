package machine

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Order is the ordering policy of a lane: which items have to wait for earlier ones. Open items that must be sent one
// after the other form a line.
type Order string

// The ordering policies. None of them orders concurrent producers: if an item commits after one with a higher id has
// been sent, it is sent later despite its lower id. Producers that need a strict order must serialise the transactions
// that enqueue items with the same key.
const (
	// BestEffort sends in id order. No item waits.
	BestEffort Order = "best_effort"
	// PerKey sends an item after all earlier open items with the same source and order_key. Items without a key don't
	// wait.
	PerKey Order = "per_key"
	// PerSource sends an item after all earlier open items with the same source, whatever their keys.
	PerSource Order = "per_source"
	// StopTheLine sends one item at a time, the earliest open one. It sends nothing while an item that was attempted is
	// uncertain, rejected or quarantined, until an operator resolves or abandons that item. An item that replaces
	// another is sent before all others.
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

// Runs limits how many consecutive items of a line one claim takes. A run is the first item of a line, and the items
// that follow it without a gap. The claimer must send a run in order. If an item isn't accepted, or is missing from the
// claim's result because one of its rows is broken, the claimer must release all later items of the run unsent. The
// zero Runs claims only the first item of each line.
//
// Only items without an earlier attempt form a run. So after a failure or a crash each item is claimed alone, and an
// item that keeps failing doesn't use up the attempts of those behind it.
//
// Only PerKey and PerSource have runs, and only while Claimer.Others is empty. The SQL is in sql/runs.sql.
type Runs struct {
	Length int // the most items in one run
	Items  int // the most items in all runs: each gets an equal share, and at least its first item
}

// Successors takes items that were just settled, and returns the ids of the items that may now be first in their lines.
// It returns none if the lane isn't ordered.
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

// Halts returns the id of the item that blocks a StopTheLine lane until an operator resolves it, or 0 if there is none.
func (s *Store) Halts(ctx context.Context, exporter string) (id int64, err error) {
	return fetch.Value[int64](ctx, s.db, "find the item that blocks the lane", `
SELECT coalesce((SELECT d.id FROM weir.deliveries d
                  WHERE d.attention AND d.exporter = $1 AND d.lease_token > 0 AND d.quarantine_reason IS DISTINCT FROM 'removed'
                  ORDER BY d.id LIMIT 1), 0)`, exporter)
}
