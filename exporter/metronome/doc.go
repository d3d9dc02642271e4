// Package metronome, for embedding, reports usage to Metronome, as events of POST /v1/ingest, up to 100 in a call.
//
//	items ──read──▶ events ──▶ POST ──▶ status ──by the table──▶ Outcomes
//	          │                 ▲          │
//	     quarantined            └─ halves ─┘ if a call with several events is refused
//
// The payload is that of package stripe, and is read by the same rules: producers and raw usage work with either. The
// lane maps no features, cancels no events and looks up no originals: event.go quarantines such items, and those more
// than 33 days and 23 hours old or 23 hours ahead. classify.go says what each response means.
//
// # What Metronome promises
//
// Accepted means that it has stored the event, now or earlier. It doesn't mean that a customer or a billable metric
// matches the event. Metronome ignores a transaction_id that it has seen in the last 34 days, and doesn't say so.
//
// # Records
//
// Records give package reconcile Metronome's hourly sums, and its search for events. Metronome has no meter for an event
// type: any number of billable metrics may match. fit sorts them, and chooses those whose sums should equal weir's.
//
// # Invariants
//
//   - An event's transaction_id is the item's identifier, and the event is the same in all attempts.
//   - A window isn't sent if the list of billable metrics shows that it can only be billed wrongly, or not at all.
//     A read that fails holds back nothing.
//   - Only a call with a single event rejects an item.
//   - Metronome may have stored some events of a call that it refuses, so none of them is Unsent afterwards.
//   - An item of which an earlier attempt may have arrived is never rejected or quarantined, but uncertain.
//
// # Sums and searches
//
// Relays refuse to start if all billable metrics of a meter have the wrong aggregation or key. If only one with SQL
// matches, they send the items and confirm none. Metronome's list doesn't say which metric a product bills, so only an
// invoice proves that.
//
//   - weir compares with a metric that takes the SUM or LATEST of value, or for your own items the COUNT. If all such
//     metrics filter, it adds up their sums, unless their filters overlap.
//   - An hour is unclear if its customer is unknown or archived, or no metric matches.
//   - Usage under a customer's id and under each of its aliases adds up to one sum. If such an hour differs, weir shows
//     both totals at each name: settle it once.
//   - A comparison of 100 hours takes a request for the customer, and one for each page of sums. Metronome publishes no
//     limit for them.
//
// weir recover searches for the events of uncertain items. The search reaches back 34 days and has a low rate limit;
// the sums decide what it leaves open.
//
// After a failover, weir also searches for the events of items in doubt, and confirms none that Metronome has with
// other dimensions, or for another hour, customer or event type. If the token may not search, the sums decide alone.
package metronome
