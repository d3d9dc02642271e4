package machine

import (
	"context"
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

// successorSQL returns the earliest open item of each line from which an item has gone.
var successorSQL = map[Order]string{
	PerKey: `
SELECT (SELECT e.id FROM weir.deliveries e
         WHERE e.open AND e.exporter = $1 AND e.source = l.source AND e.order_key = l.order_key
         ORDER BY e.id LIMIT 1)
  FROM (SELECT DISTINCT source, order_key FROM unnest($2::text[], $3::text[]) AS u (source, order_key)) l
 WHERE l.order_key <> ''`,

	PerSource: `
SELECT (SELECT min(e.id) FROM weir.deliveries e
         WHERE e.open AND e.exporter = $1 AND e.source = l.source AND e.source <> '')
  FROM (SELECT DISTINCT source FROM unnest($2::text[], $3::text[]) AS u (source, order_key)) l
 WHERE l.source <> ''`,

	StopTheLine: `
SELECT ` + headOfLine + `
 WHERE cardinality($2::text[]) + cardinality($3::text[]) > 0`,
}

// Successors returns the items that may be next in line after items, which were settled. It returns none if the lane
// isn't ordered.
func (s *Store) Successors(ctx context.Context, c Claimer, items []Item) ([]int64, error) {
	if !slices.ContainsFunc(items, c.Order.inLine) {
		return nil, nil
	}
	heads, err := fetch.Values[*int64](ctx, s.db, "successors", successorSQL[c.Order], c.Exporter,
		column(items, func(it *Item) string { return it.Source }),
		column(items, func(it *Item) string { return it.OrderKey }))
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
                  WHERE d.attention AND d.exporter = $1 AND d.lease_token > 0
                  ORDER BY d.id LIMIT 1), 0)`, exporter)
}

// headOfLine is the item that a lane with StopTheLine sends next: the earliest open replacement, since that takes the
// place of an item at which the line has stopped, or else the earliest open item.
const headOfLine = `(
            SELECT coalesce((SELECT p.item_id
                               FROM weir.operations p
                              WHERE p.item_id >= earliest.id AND p.action = 'replace' AND p.to_state = 'pending'
                                AND (SELECT r.open AND r.exporter = $1 FROM weir.deliveries r WHERE r.id = p.item_id)
                              ORDER BY p.item_id
                              LIMIT 1), earliest.id)
              FROM (SELECT min(e.id) AS id FROM weir.deliveries e WHERE e.open AND e.exporter = $1) earliest)`
