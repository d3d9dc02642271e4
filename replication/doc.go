// Package replication, for embedding, reads weir's logical replication slot. It tells a Handler of every change of
// weir.deliveries, about a millisecond after the commit, so that a relay knows which items to look at. A program that
// embeds a relay needs only Config.
//
//	stream := replication.New(replication.Config{URL: url}, handler, positions)
//	err := stream.Run(ctx) // nil once ctx has ended, otherwise a *PermanentError
//
// # Positions
//
// A position is a Source and an LSN: the slot, the server's system identifier and timeline, and a byte offset in that
// WAL. In another WAL the same LSN means nothing. A PositionStore remembers the position from which to continue, and
// how many items were in each state there. Package checkpoint has the PositionStore that relays use.
//
// # Who streams
//
// If several processes share a slot, one of them streams, and the others stand by. An advisory lock named after the
// slot elects that leader, and the slot itself serves only one connection at a time. If a role that can't be a relay
// holds the advisory lock, the processes use a temporary slot as their lock instead.
//
//	             ┌───────────── connection lost, server restarted: backoff ─────────────┐
//	             ▼                                                                      │
//	Run ──▶ Connecting ──lock──▶ Standby ──lock──▶ slot usable? ──yes────────────▶ Streaming ──ctx──▶ flush,
//	             │                                      │ no                        ▲   │            status,
//	   *PermanentError                                  ▼                           │   │            CopyDone
//	             ▼                                  Creating ──PositionStore.Reset──┘   │ too much WAL
//	          Stopped                                   ▲                               ▼
//	                                                    └────────── pause ─────────── Stopped
//
// # Invariants
//
//   - 0 < confirmed <= received, and confirmed <= what the position store has made durable. None of these positions
//     decreases within a stream. Only confirmed is sent to the server.
//   - Between Started and Stopped the handler gets every change once, in the order of the WAL. No change is skipped,
//     neither because of its LSN nor because it can't be decoded.
//   - Memory is bounded: one message and a read buffer of 512 KiB, never a whole transaction.
//   - A lone change is read at once. While the server has a backlog to send, changes are read in batches, up to 25 ms
//     late, which saves CPU on both sides.
//   - One goroutine owns the connection: it reads, decodes, calls the handler and replies to the server.
//   - A slot is created only under the lock, and after its publication has been checked. The items are counted at
//     exactly the position at which the slot's stream begins.
//   - The stream never acts as a synchronous standby: no commit waits for it, and no waiting commit returns because of
//     it. While synchronous_standby_names matches its name, it has no slot, and its mode is Polling.
//   - weir drops a slot only if its name, plugin and database show that it is weir's.
//
// # Failure
//
// A failure delays items but loses none, since the relay polls the table between Stopped and Started. Run handles these
// cases by itself:
//
//   - If the connection ends, Run reconnects, with growing pauses.
//   - If the slot is missing, invalidated, ahead of the position store or in another WAL, Run replaces it, and counts
//     the table again.
//   - If the server is shutting down, Run disconnects. The server would otherwise wait for weir to confirm positions
//     that weir can no longer save.
//   - If the slot retains more WAL than Config.MaxRetainedWAL, Run drops it, and creates a new one after a pause.
//
// Run gives up only on an error that an operator has to fix. It then returns a *PermanentError with a hint.
//
// See "Streaming Replication Protocol", "Logical Streaming Replication Protocol" and "Logical Replication Message
// Formats" in the Postgres manual (sections 55.4, 55.5 and 55.9 of version 17).
package replication
