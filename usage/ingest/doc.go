// Package ingest takes raw usage over HTTP, for services that can't reach the database, as CloudEvents 1.0, and shows
// them what is counted. It is part of the engine: its API may change in any release.
//
// The source and the id of an event identify it. The database is authoritative for which events are recorded; a process
// that dies loses only requests that it hasn't answered.
//
//	POST ── token, size ── parse ──┐
//	POST ── token, size ── parse ──┼── one transaction ── COMMIT ──> 204 to each
//	POST ── token, size ── parse ──┘
//
// # Invariants
//
//   - A request succeeds only after its events have been committed.
//   - An event is refused if it could be read in two ways, or if its meter could not bill it.
//   - An event counts once, however often it is sent, and to however many relays.
//   - An invalid event, or one that waits for another transaction, doesn't stop the others.
//   - The bodies of all requests together take no more than Config.MaxHeld. Others are told to come again.
//
// # Failure
//
// If the database is away, or a commit's outcome is unknown, the client gets 503 and sends the events again. If the
// relay dies between the commit and its response, the client sends them again too, and they are recognised.
package ingest
