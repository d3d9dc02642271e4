// Package monitor keeps in the database what relays do, so that the console and weir top need neither Prometheus nor a
// way to the relays, and reads it for them.
//
//	a relay's status ── Recorder ──▶ weir.reports, weir.rollups, weir.events ──┐
//	                                                                           ├──▶ the Read functions
//	the audits of package queue ───▶ weir.audits, weir.ledger ─────────────────┘
//
// # Invariants
//
//   - No delivery depends on these tables. The package changes no others, and locks none of their rows.
//   - A Recorder whose relay is idle runs no statement.
//   - An audit is a audit.Scan: one relay makes it, and then all rest. It reads what has changed, and a fixed slice of
//     the rest: see balance.Progress.
//   - A read is one statement, and finds items and windows only by index.
//   - What isn't known is nil: never 0, and never the last value.
//
// # Failure
//
// What can't be written is logged once, and goes with the next write. So a rollup has the work of a few seconds twice
// if the response to a write is lost, and lacks it if the relay is killed. Rollups are for charts, not for bills.
//
// # The verdict
//
// Its first line says whether usage flows, and its second the state of the bills. That claims only the steps that were
// checked. The others are in unverified in JSON, and "Not verified" in text, except for the normal wait for sums.
//
//   - "aggregated": a relay has compared raw usage with its windows in the last 26 hours.
//   - "sent": a round through all items has ended, and a relay has audited items in the last 26 hours.
//   - "counted": every Stripe lane is reconciled, and Stripe's sums have confirmed every accepted item. Other
//     providers' counts are never verified.
//   - "invoiced": a relay has compared all lines of each Stripe lane's invoices in the last 26 hours.
//
// The problems are "needs" in the JSON of top and status, each with its severity. A lane is behind when its oldest event
// has waited for 5 minutes. A killed relay is shown as silent after 12 seconds, or 42 if it was idle. If it read the WAL,
// the slot shows at once that it may have died.
//
// # The figures
//
//   - "lost": Outbox rows without a state, plus counted rows of weir.usage that are in no window. Unknown if there was
//     no audit in 26 hours.
//   - "billed twice": Items that may have been: a person resent them more than 23 hours after their first attempt, or
//     they could explain a surplus at Stripe. They count until they are confirmed, or for 35 days in a lane that isn't
//     reconciled.
//   - "not billed until you act": Items that wait for a person, open items of lanes that no relay runs, and the
//     sums of package unbilled.
//   - "differ": Hours whose sums differ, or for which Stripe gives no sum, as for an unknown customer.
//   - "committed, sent": Items a second, over 10 seconds. Only the relay that reads the WAL sees commits, and only in
//     its own lanes. "Sent" is unknown while one of the lane's relays is silent.
//   - "commit to provider": Time from an item's commit to its first send, or from its insertion if a sweep found it.
//     Estimated from 22 histogram buckets.
//   - "deadline": When the invoice closes, by the customer's invoice lines, its subscription or the tenant's rows in
//     weir.edges, or else by the month, counted from the item's insertion. The queue's deadline is that of its 200
//     oldest items. For an uncertain item: 24 hours after its first attempt.
//   - "recorded, aggregated, in items, counted by Stripe": A meter's usage at each step to the bill (A, B, C and D in
//     weir.ledger). The reasons beside each difference add up to it.
//
// The first two come from running totals; weir usage audit recounts the rows.
//
// # Schedule
//
// Relays share the audits, whose schedule is in weir.audits: see queue.Auditor, and package machine for the audit of
// items. After an audit, the next one waits a hundred times as long as it took, up to 12 hours, and the pages say how
// old their figures are. The console and weir top --watch show the latest audit of problems. Other commands make their
// own; status and top fall back on the relays' after 3 seconds.
//
// The slices find damage to old rows, such as a change while triggers were off. With 10 million items and windows, a
// round through the items takes 8 hours, and one through the windows 70 days. To check everything now, run weir mend
// and weir usage audit, and request POST /audit. DELETE FROM weir.audits WHERE kind = 'usage' has the page of usage
// worked out anew.
package monitor
