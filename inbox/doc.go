// Package inbox, for applications, lets a consumer handle each message once, even if it is delivered more than once: a
// webhook that the provider repeats, or an item that a relay sends again.
//
//	first, err := inbox.First(ctx, tx, "payments", event.ID)
//	if err != nil || !first {
//		return err // nil if it was handled before
//	}
//	// the effect, in the same transaction
//
// The name of the consumer and the sender's message id identify a message. The database is authoritative for what has
// been handled: a row of weir.inbox, written in the same transaction as the effect.
//
//	BEGIN ── First ── true ──> the effect ── COMMIT ──> respond 200
//	           └───── false ─> COMMIT ────────────────> respond 200: handled before
//
// For weir's items use Receive, which also notices if an id comes again with other content.
//
// # Invariants
//
//   - Of all transactions that commit, First returns true in exactly one for each consumer and message.
//   - The record and the effect commit together, or not at all.
//
// # Failures
//
// A transaction that rolls back leaves no record, so the sender's next attempt is the first again. Of two deliveries at
// once, the second waits until the first has ended. With isolation level REPEATABLE READ or SERIALIZABLE, the second
// then fails with SQLSTATE 40001: repeat the whole transaction.
//
// This doesn't cover effects outside the database, such as a mail: the transaction may still roll back after it.
// Enqueue such an effect in an outbox instead.
//
// # Privileges
//
// Besides USAGE on schema weir, First needs INSERT on the columns consumer and message_id of weir.inbox, and Receive
// EXECUTE on weir.receive. Functions that read need SELECT, and those that forget also DELETE.
//
// # Content and privileges
//
// Pass only what is the same in each delivery: the payload, which is the data of a CloudEvent. If a sender changes the
// content of its repeats, as Stripe's webhooks do, use inbox.First, or insert consumer and message_id with ON CONFLICT
// DO NOTHING. Those records have no digest of the content, so every later message counts as a repeat.
//
// The role weir_consumer can't read or remove a record. It can record a message under another consumer's name, and that
// consumer then skips the message: consumers that don't trust each other need databases of their own.
package inbox
