// Package exporter, for embedding, is the contract between the relay and a provider.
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
//   - Accepted needs the provider's own confirmation.
//   - An item's identifier always goes with the same payload.
//   - Only the exporter repeats a request, no library beneath it. machine.Unsent, and Quarantined for an item without
//     an earlier attempt, give the attempt and the horizon back. They need proof that the provider took nothing of the
//     call.
//   - machine.Item.ClaimedAt decides whether a time in an item is acceptable, not the relay's clock.
//   - Deliver returns shortly after its context's deadline at the latest, and before the lease ends.
//
// # Writing an exporter
//
// In an exporter's package, doc.go says what Accepted proves at the destination, and how long that remembers an
// identifier. settings.go has Type() and the lane's Settings, exporter.go the Exporter, classify.go the table of
// responses, and conformance_test.go runs the suite of package exportertest.
//
// Connect in the first Deliver and after a failure, not in New. Call Reveal on a Secret for each connection, so that a
// new password needs no restart. exporter.go and type.go describe the optional interfaces.
//
// In a lane with an order, a batch has at most one item of each line, so an exporter needs no code for order. To get
// whole runs, implement Ordered. Do that only if the destination can't take an item after it has refused the one
// before, as Kafka's numbered records ensure. That rules out NATS, RabbitMQ and HTTP.
//
// If the receiver would take a repeated item for a new one, set Limits.Once. Kind says which outcome to return: a
// duplicate is Accepted, and an answer about a whole batch never rejects more than one item. The Cost of a Retry is
// Waived if the refusal isn't the item's fault.
//
// Switch off what the client library repeats by itself, and whatever it would still send after Deliver has returned.
//
// # Adding it to weir
//
//   - Add the package's Type() to Types in internal/app/lanes.
//   - For a billing provider, also add a description in internal/delivery/provider, and a Billing in internal/app/lanes.
//   - Run go generate ./internal/app/config for the reference, and write a page like those in docs/destinations.
//
// Also add the destination to starters in internal/lab/fanout. That test kills relays and restarts brokers, and checks
// that each consumer applies each item once.
//
// # A topic for each kind
//
// You can change "kinds" at any time: while relays differ, they leave an item to one that allows its kind. The text
// around {kind} is part of the lane's destination, like a fixed topic. If you change it, an item that is still being
// retried may arrive at both topics, so let the lane finish its items first.
package exporter
