// Package outbox, for applications, writes messages and billable facts into weir's outbox, in the producer's own
// transaction.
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
// Seven texts identify an item (see Item), and the provider deduplicates on their hash. The database is authoritative
// for what is in the outbox; this package keeps no state.
//
//	BEGIN ── the producer's own writes ── Enqueue ── COMMIT ──> the relay sends
//	                                         └────── ROLLBACK ──> nothing was ever there
//
// # Invariants
//
//   - One row for each identity. The first one stays.
//   - A different payload under the same identity returns ErrPayloadMismatch: it is never dropped silently.
//   - Payloads reach Postgres with every digit of their JSON.
//   - Names are compared byte by byte, so an item whose texts contain invisible characters is refused (see Validate).
//   - One round trip for a call; another if some of its items exist already. A call may carry some thousands of items.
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
// transactions. Looking up a repeat is a read like any other.
//
// Enqueue refuses a malformed payload for the lane stripe, but no usage for its date. The relay checks each item of a billing
// lane before it sends it. In every lane, a payload has at most 1 MiB.
//
//   - A producer without SELECT can still test a guess at a payload, since enqueuing another one is an error
//     that names the keys which differ.
//   - Triggers refuse an UPDATE of weir.outbox even to the owner, and a DELETE of only one of an item's two rows.
package outbox
