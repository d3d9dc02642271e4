// Package replication, for embedding, reads weir's replication slot. It tells a Handler of every change of
// weir.deliveries, about a millisecond after the commit, so that a relay knows where to look. A program needs only its
// Config.
//
//	stream := replication.New(replication.Config{URL: url}, handler, positions)
//	err := stream.Run(ctx) // nil once ctx has ended, otherwise a *PermanentError
//
// # Positions
//
// A position is a Source and an LSN: the slot, the server's system identifier and timeline, and a byte offset in that
// log. In another log the same LSN means nothing. A PositionStore remembers the position from which to go on; package
// checkpoint has the one that relays use.
//
// # Who streams
//
// Of several processes one streams and the others stand by. An advisory lock named after the slot elects it, and the
// slot itself serves one connection at a time. If the lock is held by a role that can't be a relay, a temporary slot
// takes its place.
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
//   - 0 < confirmed <= received, and confirmed <= what the position store has made durable. None of them decreases
//     within a stream. Only confirmed is sent to the server.
//   - Between Started and Stopped the handler gets every change once, in the log's order. No change is skipped, neither
//     for its LSN nor because it can't be read.
//   - Memory is bounded: one message and a read buffer of 512 KiB, never a whole transaction.
//   - A lone change is read at once. While the server lags behind its log, bulk is read up to 25 ms late, many changes at
//     a time, which saves CPU on both sides.
//   - One goroutine owns the connection: it reads, decodes, calls the handler and replies to the server.
//   - A slot is created only under the lock and after a check of its publication. Its counts are taken at exactly the
//     point at which its stream begins.
//   - No commit waits for the stream, and the stream releases none. While synchronous_standby_names matches its name, it
//     has no slot, and is Polling.
//   - weir drops a slot only if name, plugin and database say that it is weir's.
//
// # Failure
//
// A failure costs time and loses nothing, since the relay sweeps the table between Stopped and Started. Run reconnects
// by itself, with growing pauses. It replaces a slot that is missing, lost, ahead of the position store or in another
// log, and counts the table again. It leaves a server that shuts down, which would otherwise wait for positions that
// can no longer be confirmed. It drops a slot that retains more WAL than Config.MaxRetainedWAL, and creates a new one
// after a pause. Only what a person has to fix ends Run: it returns a *PermanentError with a hint.
//
// See "Streaming Replication Protocol", "Logical Streaming Replication Protocol" and "Logical Replication Message
// Formats" in the Postgres manual (sections 55.4, 55.5 and 55.9 of version 17).
package replication
