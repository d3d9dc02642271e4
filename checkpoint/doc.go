// Package checkpoint, for embedding, remembers how far a relay has read the WAL, and how many items were in each state
// at exactly that position. So a relay continues where the last one has stopped, and knows its backlog without counting
// the table.
//
// A relay maintains its checkpoint by itself, as one row of weir.checkpoints, and your program can read it with [Load].
// The relay connects a [Counter] to its replication stream like this:
//
//	counter := checkpoint.NewCounter(pool, log)
//	go counter.Run(ctx)                                       // writes the row
//	err := replication.New(config, counter, counter).Run(ctx) // continues from the row, and counts
//
// A position is only meaningful in the WAL that it comes from, which the slot, the system identifier and the timeline
// identify. The tables decide which items exist. A checkpoint only counts them: if it is lost, the table is counted
// again.
//
//	stream ──Begin, Change…, Commit──▶ Counter (memory) ──once a second──▶ weir.checkpoints
//	   ▲                                                                          │
//	   └──────────────────────────────── Confirmed ◀──────────────────────────────┘
//
// # Invariants
//
//   - Position and counts are one row, written by one statement.
//   - The counts include every transaction that ended at or before the position, and no other.
//   - Confirmed <= the position in the row. So the server removes only WAL whose counts have been saved durably.
//   - A slot's snapshot is read only after every transaction that is visible in it has ended. An earlier read could
//     lose a row: see waitUntilVisible.
//   - The row only moves forward, except when Reset counts the table at a new slot's snapshot.
//
// # Failure
//
// If the row can't be written, the Counter keeps counting, but Confirmed doesn't advance, so the server keeps its WAL.
// After a crash, the stream continues from the row's position, and counts the later changes again. If the row is
// missing or belongs to another WAL, Resume returns 0, and the stream creates a new slot.
//
// The WAL doesn't have the state of a deleted row, so weir announces its deletions in weir.removals. A DELETE without
// such an announcement, or an UPDATE without from_state, makes the counts inexact. The row says so, even after a
// restart, until Audit has corrected the counts.
//
// A write may still reach the server after the relay that sent it has ended. That is harmless: its counts are right for
// its position, and the next relay's writes replace it.
package checkpoint
