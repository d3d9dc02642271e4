// Package exporter is the contract between the relay and a provider.
//
// An Exporter sends claimed items and returns an outcome for each. It doesn't decide an item's state: package machine
// turns the outcome into a fenced transition. The exporter makes one decision, in one table: what each response of the
// provider means, and whether the call may be repeated. A response that the table doesn't know is uncertain or retried,
// never a refusal.
//
//	item ──claim──► Deliver ──► provider ──► response ──by the table──► Outcome ──settle──► state
//
// # Invariants
//
//   - Deliver returns one outcome for each item, in the order of the items.
//   - Accepted needs the provider's own confirmation. Rejected means that the provider would refuse the same item
//     again.
//   - An item's identifier always goes with the same payload.
//   - Only the exporter repeats a request, no library beneath it. machine.Unsent, and Quarantined for an item without
//     an earlier attempt, give the attempt and the horizon back. They need proof that the provider took nothing of the
//     call.
//   - machine.Item.ClaimedAt decides whether a time in an item is acceptable, not the relay's clock.
//   - Deliver returns shortly after its context's deadline at the latest, and before the lease ends.
package exporter
