// Package due finds the items that a lane should claim next. It alone holds each lane's queue.
//
// The table is the truth, and all that this package knows is a hint: a claim decides whether an item is due. So an id
// too many costs a statement, and a lost one costs time until a sweep finds its item.
//
//	the WAL ─────────── Announce ───▶ ┌───────────────┐
//	the lookout, polls, Found ──────▶ │ ids, timers,  │ ── Next, or Sort and InTurn ──▶ the claimer
//	a settle ────────── Settled ────▶ │ and whether a │ ◀──────── Claimed, Missed ─────────┘
//	a takeover ──────── Expect ─────▶ │ sweep is owed │
//	anybody ─────────── Sweep(why) ─▶ └───────────────┘
//
// # Who finds which item
//
//	an item that                                    is found by           in
//	is new, or has changed                          the WAL               stream.go
//	is new, while the stream is late                the lookout           lookout.go
//	is new, while there is no stream                a poll                poll.go
//	this process has enqueued                       Lane.Found            new_items.go
//	is due later, or whose lease will end           its timer             lane.go
//	is now first in its line                        Lane.WakeSuccessors   lane.go
//	a dead relay or a lost claim held               Lane.Expect           lane.go
//	none of these has told of                       a sweep               sweep.go; reasons.go says when
//	is overdue all the same, in a lane that sends   the relay's check     overdue.go
//
// next.go and turns.go hand the ids to the claimer. start.go says where a search of the table begins, and bookmark.go
// keeps the store's bookmark moving.
//
// # Invariants
//
//   - Each open item is in the queue, or behind another in its line, or a sweep or a poll will find it.
//   - A new item's wait depends neither on how far the stream is behind, nor on how many older items wait. After a quiet
//     time, it takes up to a second to notice that the stream is late.
//   - A lane that can't send doesn't search for what it has already: see stalled in reasons.go.
//   - Memory is bounded, whatever the backlog: see package queue.
//
// Sweeps hide a lost wake, so tests of delivery pass while latency rises. After a change here, compare the figures of
// TestCostOfFindingAnItem in package relay.
package due
