// Package stripe, for embedding, reports items to Stripe: usage as meter events, one by one (POST
// /v1/billing/meter_events) or in batches over the meter event stream, and cancellations as adjustments.
//
// An event is identified by machine.Item.Identifier, a pure function of the item's identity. For at least 24 hours,
// Stripe refuses a second event with the same identifier; by that refusal a resend learns that an earlier attempt had
// arrived. The database is authoritative for whether an item may be sent at all. This package only decides what a
// response means.
//
//	item ──read, by payload and mapping──► event ──admit──► POST, once ──► response ──rules──► outcome
//	                   │                             │
//	              quarantined              quarantined, or retried later
//
// # The payload
//
// Producers write a JSON object into weir.outbox.payload. For usage:
//
//   - customer (required): Stripe's customer, as in cus_…. This and other names have 1 to 100 characters.
//   - meter: the meter's event_name. Or else feature: a name that Config.Mapping turns into a meter.
//   - value (required): a number, also in a string, of at most 15 digits and 12 decimals. A negative one corrects.
//   - timestamp (required): when the usage happened, in RFC 3339 or as an integer of Unix seconds.
//   - dimensions: an object of at most 50 strings, which become further payload keys for Stripe.
//   - period_start: when the usage's period began, for a feature's cutover. Defaults to the timestamp.
//   - attribution: "unresolved" if nobody knows whose usage it is.
//   - original: the identifier of the event that this one corrects.
//   - original_state: "billed", or why that event wasn't.
//
// Other fields aren't sent. Field names match exactly; null counts as absent. The value is never a float: it is read as
// a decimal and sent as a plain one, without exponent or trailing zeros. The timestamp is always sent, without its
// fraction of a second, so that usage lands in the period in which it happened and not in the one in which it arrived.
//
// An item with the subject_kind "adjustment" cancels an event instead:
//
//   - cancel (required): the identifier of the event.
//   - meter or feature: the event's.
//   - received_at: when Stripe got the event. Needed for events that aren't items of this outbox.
//   - original_state: "billed" vouches for an original that retention has removed.
//
// # Corrections
//
// Usage with a negative value corrects what was billed too much, in any open period. A cancellation takes one event
// back; Stripe allows that for 24 hours after it got the event. Both wait for the original that they name, if
// Config.Originals knows it: while it is open or uncertain they are postponed, and if it was never billed they are
// quarantined (original_ineligible).
//
// The 24 hours count from the original's first attempt, since a lost response may have been the one that mattered.
//
// # Why items are quarantined
//
// weir queue explains each reason, and names its fix. Before an item is sent, the cause is in:
//
//   - the payload: payload_invalid, no_…, …_invalid, invalid_value, attribution_unresolved, original_ineligible;
//   - its time: timestamp_window, adjustment_window. Usage of the next 24 hours waits instead, since producers often
//     stamp a window with its end;
//   - the mapping: feature_unmapped, mapping_changed, feature_buffered, period_buffered;
//   - the lane's key: mode_mismatch, account_mismatch;
//   - the meter: meter_unknown, meter_inactive, meter_preaggregated, meter_keys, meter_formula, meter_counts,
//     dimension_limit, max_value.
//
// Stripe's refusals add customer_not_found, original_not_found, and Stripe's own codes.
//
// A requeued item is read again, with the mapping, the meters and the clock of that moment. Its mapping_version matters
// only if the payload names no meter. An item that may have reached Stripe stays with the meter of its first attempt
// (see machine.Mapping), so a cancellation or correction from before a change of the mapping must name that meter. For
// an item that an earlier release has sent, weir assumes the first mapping that it stored.
//
// # Meters
//
// The Exporter checks items against the account's meters. A problem with a meter quarantines only its own items; a
// problem with the account pauses the lane, and quarantines nothing.
//
// # The stream
//
// verification.go says when items may overflow to it, and stream_refusals.go when a refusal blames none of them.
//
// See Stream. If the response to a batch is lost or unreadable, the batch is sent again: Stripe documents that
// identifiers are unique for 24 hours in the stream too, though not what happens to a second event. The machine's
// horizon ends the resends before that.
//
// # Invariants
//
//   - Only weir repeats a request, so a response is the response to everything that was sent: the SDK's retries are
//     off, redirects aren't followed, and net/http gets no body that it could send again. A call of Deliver sends an
//     item once. Only a batch of the stream is sent again within a call: if its session has expired, and in halves if
//     it is refused.
//   - Accepted only if Stripe's response names our event: as created, as a duplicate, as cancelled. The stream's
//     responses name nothing; there, only the documented one counts.
//   - Rejected and quarantined only if Stripe can't have taken any attempt, this one or an earlier one. If it may have
//     taken an earlier one, a refusal is uncertain instead.
//   - Unsent only if nothing of the request's body left, or if Stripe refused the only request unseen. A proxy between
//     weir and Stripe must not repeat requests either: weir can't detect that.
//   - The claim's clock (machine.Item.ClaimedAt), which is the database's, decides whether a time is acceptable. This
//     machine's clock only measures durations.
//   - No text for people holds a key.
//
// # On failure
//
// After a timeout, a lost connection, a 5xx or an unreadable response, Stripe may have taken the event. It is sent
// again with the same identifier, until the horizon. A refusal that this package doesn't know is quarantined under
// Stripe's code: it certainly wasn't billed, and a person can look into it and requeue the item. The rules in
// classify.go are the whole table.
//
// If a response comes from the other mode than the key's (livemode), the item is accepted, since Stripe has it. But the
// Exporter calls Config.OnModeMismatch, and from then on sends nothing and reports exporter.Unauthorized.
package stripe
