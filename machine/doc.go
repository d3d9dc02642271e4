// Package machine, for embedding, is the state machine of an item, and the only code that changes an item's state.
//
//	store := machine.NewStore(pool, machine.DefaultPolicy())
//	items, err := store.Sweep(ctx, machine.Claimer{Exporter: "stripe", Owner: "me"}, 0, 100) // T1
//	…send them…
//	accepted, err := store.Accept(ctx, acceptances) // T2
//
// A program that embeds a relay needs only Item, Record, State, Policy and Order. The relay calls Store for it, whose
// methods are the transitions, and the questions that a relay asks between them:
//
//	claiming      Claim, Sweep
//	settling      Accept, Retry, Doubt, Reject, Quarantine
//	by evidence   Confirm, Report, Clear, Distrust
//	by a person   Recover, Requeue, Abandon, HoldAll, Hurry, Vouch
//	what is due   Due, NextDue, Lookup, Survey
//
// The item's id and its lease_token, which rises by a random step at every claim, identify a claim. The database is
// authoritative for everything: who holds an item (FOR UPDATE SKIP LOCKED), whose write wins (lease_token), what is due
// and what is past its horizon (clock_timestamp() on both sides of every comparison). Neither a relay's memory nor the
// log decides a transition.
//
//	           enqueue                                stage
//	              │                                     │
//	              ▼                                     ▼
//	┌─────────▶ pending ◀───────────requeue──────── quarantined
//	│             │ claim                               ▲
//	│ retry       ▼                                     │
//	└────────── leased ─────────────quarantine──────────┘
//	              │ │ └───reject────▶ rejected ◀──report── accepted
//	              │ └─────doubt─────▶ uncertain ──recover─▶ accepted, pending, rejected
//	              └───────accept────▶ accepted ──confirm──▶ confirmed
//
// A person may also hold a pending item, which quarantines it until they requeue it. And they may abandon a rejected or
// quarantined item, which keeps its state and is closed. In a billing provider's lane, the provider's sums must clear
// an old pending item before it is sent. If they don't, distrust makes it uncertain (see Age). A person may hurry a
// pending item that waits for its next attempt, which makes it due.
//
// # Invariants
//
//   - Every transition is one conditional UPDATE whose last lines are its fence. Zero rows mean: too late.
//   - lease_token only rises. A settle under an old token changes nothing, nor does one under a token from a history
//     that the database has lost.
//   - attempts rises at the claim, so that a crash counts. An attempt is taken back only if the request provably wasn't
//     sent, or if it failed in an outage that says nothing about the item.
//   - first_attempt_at is the first attempt that may have reached the provider. No later attempt changes it. A
//     recovery does only by evidence, or if a person accepts that the item may be billed twice.
//   - No program moves an item out of rejected, confirmed, uncertain or quarantined by itself.
//   - An item with no attempts left becomes uncertain, never rejected: nothing proves that the provider refused it.
//   - from_state is the state before the last transition, so that a reader of the log can count.
//
// # Failure
//
// If a relay dies, its items stay leased until their leases expire, or another relay ends them. If the reply to a settle
// is lost, it may be repeated: it finds its row settled and changes nothing. If a statement fails, its items stay as
// they were. A relay may renew the lease of an item whose outcome the database refuses.
//
// history.go says what weir.attempts records of an item.
package machine
