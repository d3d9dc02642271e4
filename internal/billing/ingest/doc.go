// Package ingest takes raw usage over HTTP, for services that can't reach the database, as
// CloudEvents 1.0, and shows them what is counted.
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
//
// # What is refused
//
// cloudevent.go and data.go refuse what could be read in two ways, such as a repeated or unknown key, and
// usage.Billable what the meter couldn't bill. Each error names the field. The relay judges by its own usage.meters,
// and takes an unknown meter to send all dimensions to a provider.
//
// Headers may or may not be percent-encoded, so an event is looked for under both spellings: see identity.go. Ids must
// not differ only by percent-encoding. The source /a%20b counts twice if it is sent in binary mode both as it is and as
// /a%2520b.
//
// # Events of another form
//
//   - An event without the meter's value_field is refused. A "count" meter needs none. Such an event has no key, so a
//     time-weighted series has one level.
//   - An event is refused for all its meters if one can't read it. The filter "cached!=" skips those without that field.
//   - Each meter remembers the event by itself, so one that is added counts a repeat of an earlier event once.
//
// # Time zones of totals
//
// If a zone's days begin within a window, as Asia/Kolkata's do with windows of an hour, the response has a warning:
// each day's first minutes are in the day before. A window of 15m fits every zone.
package ingest
