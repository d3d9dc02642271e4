// Package reports handles Stripe's error reports: Stripe validates events after it has accepted
// them, and reports later which of them failed.
//
// A report is identified by the id of its event, and is handled once for each lane. The database is authoritative for
// that (weir.inbox), and for the items: an accepted item that a report names is rejected (T10), in the transaction that
// records the report.
//
//	POST ── signature ── fetch from Stripe ──> BEGIN ── First ── Report, failures ── COMMIT ──> 200
//	  └─ 4xx: not Stripe's     └─ 502              └─ false: handled before ──────────────────> 200
//
// A webhook says only that there is a report. weir always fetches its content over the API, with the lane's key.
//
// # Invariants
//
//   - 2xx only after the commit: after any earlier failure Stripe sends the report again, for three days. With several
//     databases, all must commit.
//   - A report is applied once, however often it arrives, by webhook or by polling.
//   - Only items that a report names are rejected, and only accepted ones.
//   - A report of a duplicate event rejects nothing: Stripe has counted the event.
//
// If Stripe refuses the reports to the key, that is noted in weir.audits, where weir doctor and the relay that sends find it.
//
// # What a report doesn't settle
//
// Reports name only samples of the failed events, and a sample may name a whole batch of the stream. A failure is
// ignored only if its sample names somebody else's request. Other failures that lead to no item, and named items that
// aren't accepted yet, are recorded in weir.suspects, for which weir doctor fails. Package reconcile finds the former
// by the sums, and they are resolved once every item from before the report is confirmed or rejected. The latter are
// rejected once they are accepted.
package reports
