// Package machine, for embedding, is the state machine of an outbox item, and the only code that changes an item's
// state.
//
//	store := machine.NewStore(pool, machine.DefaultPolicy())
//	items, err := store.Sweep(ctx, machine.Claimer{Exporter: "stripe", Owner: "me"}, 0, 100) // T1
//	…send them…
//	accepted, err := store.Accept(ctx, acceptances) // T2
//
// A program that embeds a relay needs only Item, Record, State, Policy and Order. The relay calls Store, whose methods
// are the transitions (T0 to T17 in Table) and the queries that a relay runs between them:
//
//	claiming      Claim, Sweep
//	settling      Accept, Retry, Doubt, Reject, Quarantine
//	by evidence   Confirm, Report, Clear, Distrust
//	by a person   Recover, Requeue, Abandon, HoldAll, Hurry, ConfirmInDoubt
//	what is due   Due, NextDue, Lookup, Survey
//
// A claim is identified by the item's id and its lease_token, a fencing token that every claim raises by a random step.
// The database decides who holds an item (FOR UPDATE SKIP LOCKED), whose write wins (lease_token), and when an item is
// due or past its horizon (both sides of every comparison come from clock_timestamp()). Neither a relay's memory nor
// the WAL decides a transition.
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
// The diagram leaves out these events:
//
//   - An operator can hold a pending item, which quarantines it until they requeue it.
//   - An operator can abandon a rejected or quarantined item. The item keeps its state, and will never be sent.
//   - An operator can hurry a pending item, so that its next attempt is due now.
//   - Before an old pending item is sent to a billing provider, the provider's usage totals ("sums") must show that the
//     provider doesn't have it yet. That clears the item. Otherwise the event distrust makes it uncertain. See Age.
//
// # Terms
//
//   - A lane is a configured destination. Columns and fields call the lane's name "exporter".
//   - An item is open while it is pending or leased. To settle a leased item is to save the outcome of its attempt.
//   - A sweep is a claim that scans the table for due items, instead of being given their ids.
//   - The horizon is the deduplication window: how long after its first attempt an item may be sent again.
//   - A line is a sequence of open items that must be sent in order, and its head is the first of them. See Order.
//   - A history is one timeline of one copy of the database. Every failover, restore or copy starts a new one. See
//     Home.
//   - A packed item is a finished item that was moved into the compact table weir.packs.
//
// # Invariants
//
//   - Every transition is one conditional UPDATE. The last lines of its WHERE clause are the fence: they check that the
//     item hasn't changed. If the UPDATE matches no row, the writer came too late.
//   - lease_token only rises. Settling changes nothing if the token is outdated, or was issued by a claim that the
//     database has lost in a failover or restore.
//   - attempts rises at the claim, so that an attempt counts even if the relay crashes. It is lowered again only if the
//     request provably wasn't sent, or if it failed in an outage that says nothing about the item.
//   - first_attempt_at is the time of the first attempt that may have reached the provider. No later attempt changes
//     it. A recovery resets it only with evidence, or if an operator accepts that the item may be billed twice.
//   - No program moves an item out of rejected, confirmed, uncertain or quarantined by itself. The exception is
//     Credit, which makes an item uncertain and accepts it within one transaction.
//   - An item with no attempts left becomes uncertain, never rejected: nothing proves that the provider refused it.
//   - from_state is the state before the last transition, so that a reader of the WAL can count the items in each
//     state.
//
// # Failure
//
// If a relay dies, its items stay leased until their leases expire, or until another relay ends the leases early. If
// the database's reply to a settle statement is lost, the relay can repeat the statement: it finds the row already
// settled and changes nothing. If a statement fails, its items stay as they were. If the database refuses to save an
// item's outcome, the relay may renew the item's lease.
//
// The type History says which delivery attempts weir.attempts records.
package machine
