// Package pgoutput decodes the messages of Postgres' output plugin pgoutput for weir's tables: bytes in, changes out.
//
//	decoder := pgoutput.NewDecoder() // one for each START_REPLICATION
//	event, err := decoder.Decode(data.WALData)
//
// An event depends only on the bytes and on the messages before them: there is no I/O, no slot and no clock. Decoding a
// change allocates no memory.
//
// Invariant: no message is skipped. One that can't be read is a *DecodeError, since after a missed change no relay
// would be woken for the item.
//
// See "Logical Replication Message Formats" in the Postgres manual (section 55.9 of version 17).
package pgoutput
