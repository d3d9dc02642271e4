// Package stripe, for embedding, reports items to Stripe. It sends usage as meter events, either in single calls (POST
// /v1/billing/meter_events) or in batches over the meter event stream. It sends cancellations as adjustments.
//
// An event is identified by machine.Item.Identifier, a pure function of the item's identity. For at least 24 hours,
// Stripe refuses a second event with the same identifier. When a resend gets that refusal, weir knows that an earlier
// attempt has arrived. The database is authoritative for whether an item may be sent at all. This package only decides
// what a response means.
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
//   - value (required): a number, also in a string, of at most 15 digits and 12 decimals. Negative for a correction.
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
//   - original_state: "billed" declares that the event was billed, in case retention has removed its item.
//
// # Corrections
//
// Usage with a negative value corrects what was billed too much, in any open period. A cancellation takes one event
// back; Stripe allows that for 24 hours after it got the event. The event that either kind of correction names
// is its original. If Config.Originals finds the original, the correction waits while the original is unsent or
// uncertain, and is quarantined (original_ineligible) if the original was never billed.
//
// The 24 hours count from the original's first attempt, since Stripe may have taken it even if no response came.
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
// an item that an earlier release of weir has sent, weir assumes the oldest mapping that it has stored.
//
// # Meters
//
// The Exporter checks items against the account's meters. A problem with a meter quarantines only its own items; a
// problem with the account pauses the lane, and quarantines nothing.
//
// # The stream
//
// The meter event stream is Stripe's high-volume endpoint: see Stream. Items that would otherwise wait for the rate
// limits of single calls may be sent there instead, which is called overflow. verification.go says when that is allowed.
// stream_refusals.go says when a refused batch isn't the fault of any of its items.
//
// If the response to a batch is lost or unreadable, the batch is sent again. Stripe documents that identifiers are
// unique for 24 hours in the stream too, but not what happens to a second event. The lane's deduplication window (its
// horizon) ends the resends before those 24 hours are over.
//
// # Invariants
//
//   - Only weir repeats a request, so no hidden earlier request can have reached Stripe: the SDK's retries are
//     off, redirects aren't followed, and net/http gets no body that it could send again. A call of Deliver sends an
//     item once. Only a batch of the stream is sent again within a call: if its session has expired, and in halves if
//     it is refused.
//   - An item is accepted only if Stripe's response names its event as created, as a duplicate or as cancelled. The
//     stream's responses name no events, so there only the documented response of success counts.
//   - An item is rejected or quarantined only if Stripe can't have taken any of its attempts. If Stripe may have taken
//     an earlier attempt, a refused item becomes uncertain instead.
//   - An attempt counts as unsent only if no part of the request's body was sent, or if Stripe refused the request
//     without processing it. A proxy between weir and Stripe must not repeat requests: weir can't detect that.
//   - The claim's clock (machine.Item.ClaimedAt), which is the database's, decides whether a time is acceptable. This
//     machine's clock only measures durations.
//   - No message or log line contains an API key.
//
// # On failure
//
// After a timeout, a lost connection, a 5xx or an unreadable response, Stripe may have taken the event. It is sent
// again with the same identifier, until the deduplication window has passed. If Stripe refuses an item for a reason that
// this package doesn't know, the item is quarantined under Stripe's code. It certainly wasn't billed, so an operator can
// fix the cause and requeue it. classify.go has the rules for all responses.
//
// If a response's mode (livemode) differs from the API key's, the item is accepted, since Stripe has it. But the
// Exporter calls Config.OnModeMismatch, and from then on sends nothing and reports exporter.Unauthorized.
package stripe
