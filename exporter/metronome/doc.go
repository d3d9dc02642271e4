// Package metronome, for embedding, reports usage to Metronome, as events of POST /v1/ingest, up to 100 in a call.
//
//	items ──read──▶ events ──▶ POST ──▶ status ──by the table──▶ Outcomes
//	          │                 ▲          │
//	     quarantined            └─ halves ─┘ if a call with several events is refused
//
// The payload is that of package stripe, and is read by the same rules: producers and raw usage work with either. The
// lane maps no features, cancels no events and looks up no originals. It quarantines such items, and those more than 33
// days and 23 hours old or 23 hours ahead. classify.go says what each response means.
//
// # What Metronome promises
//
// Accepted means that it has stored the event, now or earlier. It doesn't mean that a customer or a billable metric
// matches the event. Metronome ignores a transaction_id that it has seen in the last 34 days, and doesn't say so.
//
// # Invariants
//
//   - An event's transaction_id is the item's identifier, and the event is the same in all attempts.
//   - A window isn't sent if the list of billable metrics shows that it can only be billed wrongly, or not at all.
//     A read that fails holds back nothing.
//   - Only a call with a single event rejects an item.
//   - Metronome may have stored some events of a call that it refuses, so none of them is Unsent afterwards.
//   - An item of which an earlier attempt may have arrived is never rejected or quarantined, but uncertain.
package metronome
