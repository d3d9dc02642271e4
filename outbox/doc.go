// Package outbox, for applications, writes messages and billable events into weir's outbox table, in the application's
// own transaction. A relay sends them after the commit. Below, such an application is called a producer.
//
//	receipts, err := outbox.Enqueue(ctx, tx, outbox.Item{
//		TenantKey:  "acme",
//		SubjectRef: "usage:api:2025-01-31T12:00:00Z",
//		Mode:       "live",
//		Payload: map[string]string{
//			"customer": "cus_Q1", "meter": "api_requests", "value": "12.5", "timestamp": "2025-01-31T12:00:00Z",
//		},
//	})
//
// Seven text fields make up an item's identity (see Item), and the provider deduplicates on their hash. Only the
// database knows what is in the outbox; this package keeps no state.
//
//	BEGIN ── the producer's own writes ── Enqueue ── COMMIT ──> the relay sends
//	                                         └────── ROLLBACK ──> nothing was ever there
//
// # Invariants
//
//   - There is one row for each identity. Enqueuing the same identity again never replaces the first row.
//   - Enqueuing a different payload under an existing identity returns ErrPayloadMismatch: it is never dropped
//     silently.
//   - Numbers in a payload reach Postgres with every digit that their JSON has.
//   - Text fields are compared byte by byte, so an item with invisible characters in them is refused (see
//     Item.Validate).
//   - A call takes one round trip, or two if some of its items exist already. A call may have some thousands of items.
//
// # Failures
//
// Enqueue works within the given transaction. It never begins, commits or rolls one back.
//
// If two producers enqueue the same new item at once, the second waits until the first has ended. With isolation level
// REPEATABLE READ or SERIALIZABLE, the second then fails with SQLSTATE 40001. If both enqueue several common items in
// different orders, Postgres may end one of them with 40P01 (deadlock). In both cases repeat the whole transaction:
// none of it has taken effect.
//
// # Privileges
//
// The producer's role needs USAGE on schema weir, INSERT on the columns of weir.outbox except id and inserted_at,
// SELECT on its columns id, identity and payload, and EXECUTE on weir.existing_item. A plain INSERT needs only the first two.
//
// # Isolation, checks and privileges
//
// Enqueueing works at every isolation level. Under SERIALIZABLE, new items and new raw usage add no conflicts between
// transactions. Enqueuing an existing item reads its row, and that can conflict like any other read.
//
// For the lane (destination) named stripe, Enqueue refuses a malformed payload. It never refuses usage because its date
// is too old or too far ahead. In every lane that bills, the relay checks each item again before it sends it. In all
// lanes, a payload has at most 1 MiB.
//
//   - A producer without SELECT can still find out whether an item has a payload that it guesses, since enqueuing a
//     different payload returns an error that names the keys which differ.
//   - Triggers refuse every UPDATE of weir.outbox, even by the table's owner. They also refuse a DELETE that removes
//     only one of an item's two rows, in weir.outbox and weir.deliveries.
package outbox
