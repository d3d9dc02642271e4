// Package kafka, for embedding, sends each item as a record to a topic of Apache Kafka, or of anything that speaks its
// protocol.
//
//	items ──▶ a batch for each partition ──▶ a request to each leader ──▶ answer for each batch ──by the table──▶ Outcome
//
// The client library connects, logs in and encodes requests. weir doesn't use the library's producer, which sends and
// repeats records in the background: a context cancels those that it has buffered, but it can't say which have left.
//
// All calls share one view of the cluster (layout.go), and what is known of each broker (broker.go). A call sends its
// items in rounds (delivery.go), each with at most one batch for a partition (round.go).
//
// # What the brokers promise
//
// Accepted means that all in-sync replicas have the record (acks=all). How many that are at least is the topic's
// min.insync.replicas: with 1, a failover may lose accepted items. A batch is stored whole or not at all.
//
// The brokers remember no identifier. Within one attempt, weir repeats a batch under the same sequence number, without a
// second effect (producer.go). If weir sends an item again, it is a second record, so consumers must ignore an identifier
// that they have seen; package inbox does that. Otherwise see Settings.Repeat.
//
// # Invariants
//
//   - No record leaves after Deliver has returned.
//   - Unsent means that the item's batch never began to leave, or that a broker refused it each time before storing it.
//   - An item that follows another leaves in the same batch, or after that one was accepted. So the order doesn't depend
//     on what the brokers remember of a producer.
//   - A sequence number never stands for two different batches, and a producer never outlives its cluster.
//   - If the brokers refuse a batch for its content, weir sends its halves, until the record that they refuse stands alone.
//   - One broker never holds all calls of a lane, unless the lane has only one.
//
// # On failure
//
// classify.go says what each response means. The items of a partition that takes nothing go back at once, without using
// an attempt, and return soon (waitlist.go). Their health is Busy while another partition works, so the lane goes on.
package kafka
