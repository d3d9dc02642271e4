// Package stripe reports items to Stripe: usage as meter events, one by one (POST /v1/billing/meter_events) or in
// batches over the meter event stream, and cancellations as adjustments.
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
//	| field          | type                     | need | meaning                                               |
//	|----------------|--------------------------|------|-------------------------------------------------------|
//	| customer       | string, 1–100 characters | yes  | Stripe's customer, as in cus_…                        |
//	| meter          | string, 1–100 characters | one  | the meter's event_name                                |
//	| feature        | string, 1–100 characters | of   | a name that Config.Mapping turns into a meter;        |
//	|                |                          | them | ignored if there is a meter                           |
//	| value          | number, also in a string | yes  | the usage, at most 15 digits and 12 decimals; a       |
//	|                |                          |      | negative one corrects                                 |
//	| timestamp      | RFC 3339, or integer     | yes  | when the usage happened; an integer is Unix seconds   |
//	| dimensions     | object of strings        | no   | further payload keys for Stripe, at most 50           |
//	| period_start   | as timestamp             | no   | when the usage's period began, for a feature's        |
//	|                |                          |      | cutover; defaults to the timestamp                    |
//	| attribution    | string                   | no   | "unresolved": nobody knows whose usage it is          |
//	| original       | string                   | no   | the identifier of the event that this one corrects    |
//	| original_state | string                   | no   | "billed", or why that event wasn't                    |
//	| any other      | any                      | no   | for people; not sent                                  |
//
// Field names match exactly; null counts as absent. The value is never a float: it is read as a decimal and sent as a
// plain one, without exponent or trailing zeros. The timestamp is always sent, without its fraction of a second, so
// that usage lands in the period in which it happened and not in the one in which it arrived.
//
// An item with the subject_kind "adjustment" cancels an event instead:
//
//	| field          | type                     | need | meaning                                               |
//	|----------------|--------------------------|------|-------------------------------------------------------|
//	| cancel         | string, 1–100 characters | yes  | the identifier of the event                           |
//	| meter, feature | as above                 | one  | the event's meter                                     |
//	| received_at    | as timestamp             | no   | when Stripe got the event; needed for events that     |
//	|                |                          |      | aren't items of this outbox                           |
//	| original_state | as above                 | no   | "billed" vouches for an original that retention has   |
//	|                |                          |      | removed                                               |
//
// # Corrections
//
// Usage with a negative value corrects what was billed too much, in any open period. A cancellation takes one event
// back; Stripe allows that for 24 hours after it got the event. Both wait for the original that they name, if
// Config.Originals knows it: while it is open or uncertain they are postponed, and if it was never billed they are
// quarantined (original_ineligible).
//
// The 24 hours count from the original's first attempt by the database's clock, since a lost response may have been the
// one that mattered. weir uses only 23 of them. After that, the cancellation is quarantined (adjustment_window), never
// dropped: abandon it, and enqueue a negative value.
//
// # Why items are quarantined
//
// Before they are sent:
//
//	| reason                                       | fix                                                               |
//	|----------------------------------------------|-------------------------------------------------------------------|
//	| attribution_unresolved, original_ineligible  | none: the producer enqueues another item once it knows better     |
//	| payload_invalid, no_…, …_invalid             | none: a payload never changes; abandon, and enqueue another       |
//	| feature_unmapped                             | map the feature                                                   |
//	| mapping_changed                              | list the item's mapping_version in Mapping.AcceptedVersions       |
//	| feature_buffered, period_buffered            | correct the feature's cutover, if nobody else reported the usage  |
//	| mode_mismatch, account_mismatch, no_account  | correct the lane's key or account, if the lane is wrong           |
//	| invalid_value, dimensions_invalid            | correct the feature's format or dimensions, if they are wrong     |
//	| dimension_limit                              | replace the item without its dimensions, or use another meter     |
//	| timestamp_window                             | none: Stripe takes usage of the past 35 days; weir waits at most  |
//	|                                              | a day for usage of the future                                     |
//	| adjustment_window, no_received_at            | none: enqueue a negative value                                    |
//	| meter_unknown, meter_inactive                | create or reactivate the meter, in Stripe                         |
//	| meter_preaggregated, meter_keys              | use another meter; correct the configured payload keys            |
//	| meter_formula                                | for a window, replace the meter in Stripe; a negative value can   |
//	|                                              | only correct a meter that sums                                    |
//
// After Stripe has refused them: meter_inactive, customer_not_found, no_customer, no_value, adjustment_window,
// original_not_found, or Stripe's own code.
//
// A requeued item is read again, with the mapping, the meters and the clock of that moment. It keeps its
// mapping_version, which decides as before (mapping_changed). If the payload names a meter, the mapping version doesn't
// matter. An item that may have reached Stripe stays with the meter of its first attempt: see machine.Mapping.
//
// Usage of the next 24 hours waits until Stripe takes it: producers often stamp a window with its end, and clocks
// differ.
//
// # Meters
//
// Account.Inspect reads the account's meters. A problem with a meter quarantines only its own items; a problem with the
// account pauses the lane, and quarantines nothing. Evidence against an item is at most a minute old. Without an
// inspection, or a key that may read meters, Stripe's responses decide.
//
// # The stream
//
// Stripe accepts a batch before it validates it, so accepted only means received; see Stream. If the response to a
// batch is lost or unreadable, the batch is sent again: Stripe documents that identifiers are unique for 24 hours in
// the stream too, though not what happens to a second event. The machine's horizon ends the resends before that.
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
// After a timeout, a lost connection, a 5xx or an unreadable response, Stripe may have taken the event. It is retried
// all the same, since the same identifier goes out again; the machine stops that at its horizon, within Stripe's 24
// hours. A refusal that this package doesn't know is quarantined under Stripe's code: it certainly wasn't billed, and a
// person can look into it and requeue the item. The rules in classify.go are the whole table.
//
// If a response comes from the other mode than the key's (livemode), the item is accepted, since Stripe has it. But the
// Exporter logs the mismatch, calls Config.OnModeMismatch, and from then on sends nothing and reports
// exporter.Unauthorized.
//
// # Responses
//
//   - If the answer is created, or "an event already exists" with its identifier, the item is accepted.
//   - After a timeout, a 5xx, or a missing or unreadable answer, the item is sent again with the same identifier, and
//     becomes uncertain at policy.horizon.
//   - If the answer is 429 or 409, the item is sent again later.
//   - If the answer is 401 or 403, the item waits, and the lane pauses until the key works.
//   - If the usage is older than 35 days, or its value is invalid, the item is rejected.
//   - If Stripe lacks the meter or the customer, or refuses for another reason, the item is quarantined.
//
// # Changes of meters and mappings
//
// A relay reads the meters at its start, every hour, and before it sends windows or negative values (up to 960 times in
// 30 days). So if you replace a meter under steady traffic, restart the relays, or they may take an hour to notice. If
// Stripe is unreachable at the start, windows and negative values wait until the meters can be read. If the key may not
// read meters, they are sent unchecked.
//
// An item stays with the meter of its first attempt: retries and all comparisons use the rule that weir.mappings keeps
// for it. So you can map a feature to another meter without changing past invoices. To cancel or correct usage from
// before that, name its meter in the payload. For an item that an earlier release has sent, weir assumes the first
// mapping that it stored, so upgrade and run the relays before you change the mapping.
//
// To bill an item that is over the limit of combinations, replace it with one that has no dimensions, or another meter.
// weir counts only what it has sent itself, in weir.combinations. When you upgrade, the count begins with the latest
// million items that name a meter. If you create a meter again under the same event name, delete its rows there and
// restart the relays.
//
// # Failures that reports don't name
//
// An item that a report names becomes rejected. But a report names only a few of its events, and for the stream it may
// name a whole batch. weir reports those other failures, and weir reconcile finds the hours that lack usage. The
// failures are resolved once every item that was accepted before the report is confirmed or rejected.
package stripe
