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
//
// # What is refused
//
// weir refuses an event that could be read in two ways, or that its meter couldn't bill. It judges by the usage.meters
// of the relay that takes the request. A meter that isn't among them is taken to send all dimensions to a provider. It
// refuses an event with any of these:
//
//   - Text that isn't UTF-8, a repeated key, Subject for subject.
//   - An empty time or value.
//   - The attribute value or dimensions; quantity without a value; timestamp without time.
//   - An unknown key in data, unless the meter has value_field or is a "count".
//   - A subject with invisible characters or spaces around it; a type that isn't ASCII without spaces.
//   - A value with more than 15 digits before the point; for "last", more than 15 in all, or 12 after it.
//   - No key for a "unique" meter.
//   - One of the meter's dimensions is empty, has over 100 characters, or has spaces around it.
//   - A time more than a day ahead, or older than 35 days (Metronome: 34). "max" and "unique" have no age limit.
//
// In binary mode, weir percent-decodes headers as CloudEvents prescribes, but the SDKs for Go and JavaScript don't
// encode them. So weir looks for a source and id both as sent and decoded, and an event counts once in all modes. Don't
// give two events ids that differ only by percent-encoding. If a subject contains % and two hexadecimal digits, use
// structured mode with these SDKs. A header doesn't show whether it is encoded: the source /a%20b counts twice if it is
// sent in binary mode both as it is and as /a%2520b. Send all repeats of such an event with the same client.
//
// # Events of another form
//
//   - value_field is a field of data, or a path such as $.usage.input. For "unique" it holds the key. An event without
//     it is refused. A "count" meter needs none.
//   - dimensions name fields of data, in place of groupBy. weir ignores all other fields.
//   - Values are rounded to 20 decimals.
//   - An event is refused for all its meters if one can't read it. The filter "cached!=" skips those without that field.
//   - Each meter remembers the event by itself, so one that is added counts a repeat of an earlier event once.
//
// # Time zones of totals
//
// zone is a name such as Asia/Kolkata. If its days begin within a window, as that zone's do with windows of an hour,
// the response has a warning: each day's first minutes are in the day before. A window of 15m fits every zone.
//
// # Usage so far
//
// With several databases, any relay reads all of them, whether or not the path names one. The response is 503 if one
// can't be read. It is 409 if their edges give different periods, or if two have usage that doesn't add up, as of a
// "max" meter before the tenant is moved.
package ingest
