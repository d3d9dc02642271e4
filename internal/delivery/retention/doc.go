// Package retention removes old items and attempts beside a running relay, a page at a time.
//
// It walks the items from the lowest id until they are too young, so it reads nothing of a table's busy end. Each page
// is a transaction, and is followed by a pause as long as it took, unless the lane falls behind. Package purge decides
// which rows may go, in the statement that deletes them: so relays may walk at the same time, and a walk may end anywhere.
//
// Items are deleted, and not dropped in partitions as raw usage is. A unique index of a partitioned table must contain the
// partition's key, so with partitions by time the same identity could be enqueued, and billed, once in each. And one item
// that waits for a person would keep its whole partition, and that of its attempts.
//
// # Old items that stay
//
// Relays look at an item when it was enqueued "keep" ago, and once more a day later. With a short keep, they also look
// at growing delays from a minute to eight days. Besides, they go through all old items, 10,000 at each
// retention.interval. So behind a million items that stay, one that was settled after its last look may stay four more
// days. Only that round reads removed rows again while an old snapshot keeps them.
//
// # Forgotten hours
//
// Removing an unconfirmed item marks all hours of its lane as forgotten, up to that item's acceptance: they can't be
// compared with the provider's sums. So while an hour differs, weir removes no accepted items from that hour on. The
// weir gc of 0.1.0 doesn't mark these hours, and erases an existing mark.
package retention
