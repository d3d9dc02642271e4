// Package retention removes old items and attempts beside a running relay, a page at a time.
//
// It walks the items from the lowest id until they are too young, so it reads nothing of a table's busy end. Each page
// is a transaction, and is followed by a pause as long as it took. Package machine decides which rows may go, in the
// statement that deletes them: so relays may walk at the same time, and a walk may end anywhere.
//
// Items are deleted, and not dropped in partitions as raw usage is. A unique index of a partitioned table must contain the
// partition's key, so with partitions by time the same identity could be enqueued, and billed, once in each. And one item
// that waits for a person would keep its whole partition, and that of its attempts.
package retention
