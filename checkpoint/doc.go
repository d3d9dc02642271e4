// Package checkpoint, for embedding, remembers how far a relay has read the WAL, and how many items were in each state
// at exactly that position. So a relay continues where the last one has stopped, and knows its backlog without counting
// the table.
//
// A relay keeps its checkpoint by itself, and your program can read it with [Load]. The relay joins a [Counter] to its
// stream like this:
//
//	counter := checkpoint.NewCounter(pool, log)
//	go counter.Run(ctx)                                       // writes the row
//	err := replication.New(config, counter, counter).Run(ctx) // continues from the row, and counts
//
// Slot, system identifier and timeline identify the log of a position; in another log it means nothing. The tables are
// authoritative for items. A checkpoint only counts them: if it is lost, the table is counted once more.
//
//	stream ──Begin, Change…, Commit──▶ Counter (memory) ──once a second──▶ weir.checkpoints
//	   ▲                                                                          │
//	   └──────────────────────────────── Confirmed ◀──────────────────────────────┘
//
// # Invariants
//
//   - Position and counts are one row, written by one statement.
//   - The counts include every transaction that ended at or before the position, and no other.
//   - Confirmed <= the position in the row: the server removes only log that has been counted durably.
//   - A slot's snapshot is read only after every transaction that it shows has ended. An earlier read could lose a row:
//     see waitUntilVisible.
//   - The row only moves forward, except when Reset counts the table at a new slot's snapshot.
//
// # Failure
//
// If the row can't be written, the Counter keeps counting and Confirmed stays, so the server keeps its log. After a
// crash, the stream continues from the row and counts again what came after it. If the row is missing or belongs to
// another log, Resume returns 0 and the stream creates a new slot.
//
// An unannounced DELETE, or an UPDATE without from_state, makes the counts inexact. The row says so, also after a
// restart, until Audit has corrected them.
//
// A write may still reach the server after the relay that sent it has ended. That is harmless: its counts are right for
// its position, and the next relay overtakes it.
package checkpoint
