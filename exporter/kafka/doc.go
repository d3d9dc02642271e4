// Package kafka sends each item as a record to a topic of Apache Kafka, or of anything that speaks its protocol.
//
//	items ──▶ records ──▶ a producer of their own ──▶ answer of all in-sync replicas ──by the table──▶ Outcome
//
// # What the brokers promise
//
// Accepted means that all in-sync replicas have the record (acks=all). How many that are at least is the topic's
// min.insync.replicas: with 1, a failover may lose accepted items.
//
// The brokers remember no identifier. Within one attempt, the idempotent producer repeats a record without a second
// effect. If weir sends an item again, it is a second record, so consumers must ignore an identifier that they have
// seen; package inbox does that. Otherwise see Settings.Repeat.
//
// # Invariants
//
//   - A call of Deliver has a producer of its own, so the trouble of one call never reaches another. Idle producers are
//     used again, but none that has failed.
//   - No record leaves after Deliver has returned: the producer's connections refuse it.
//   - Unsent means that no produce request of the call has begun to leave.
//   - If the brokers refuse a batch, weir sends its halves, until the record that they refuse stands alone.
//   - If items select their topics, one is quarantined for its topic only before its record has left.
//   - An item that follows another is never written without it. They leave together only for the same partition.
//
// # Responses
//
// classify.go says what each response means. In a lane with an order, the items of a run leave together while they have
// the same record key. Runs of several keys may share a batch, so a failure can also use an attempt of other keys'
// items.
//
// Kafka lanes ask the brokers about the topics before each batch. If the brokers don't say what weir may do, an item
// for a forbidden topic uses up its attempts, and becomes uncertain.
package kafka
