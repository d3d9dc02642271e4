// Package monitor keeps in the database what relays do, so that the console and weir top need neither Prometheus nor a
// way to the relays, and reads it for them.
//
//	a relay's status ── Recorder ──▶ weir.reports, weir.rollups, weir.events ──┐
//	                                                                           ├──▶ the Read functions
//	windows, problems ─ Auditor ───▶ weir.audits, weir.ledger ─────────────────┘
//
// # Invariants
//
//   - No delivery depends on these tables. The package changes no others, and locks none of their rows.
//   - A Recorder whose relay is idle runs no statement.
//   - An audit is a machine.Scan: one relay makes it, and then all rest. It reads what has changed, and a fixed slice of
//     the rest: see Progress.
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
// The first line of the console, weir top and weir status claims only the steps that were checked. Each other step gets
// a line "Not verified", and an entry of unverified in JSON.
//
//   - The step "aggregated" is verified if a relay has compared raw usage with its windows in the last 26 hours.
//   - The step "sent" is verified if a round through all items has ended, and a relay has audited items in the last 26
//     hours.
//   - The step "counted" is verified if every Stripe lane is reconciled, and Stripe's sums have confirmed every
//     accepted item. A busy lane always has unconfirmed items, of the last hour or two. Other providers' counts are
//     never verified.
//   - The step "invoiced" is verified if a relay has compared each Stripe lane's invoices in the last 26 hours, and no
//     line was left out.
//
// The console, weir top, weir status and weir doctor show the same list of problems: first what can't wait, then by
// deadline, and last what ends by itself. The list is "needs" in the JSON of top and status, where fails_doctor marks
// those for which weir doctor exits with 3. weir doctor also tries the server, the role and the providers.
//
// Each problem has a code, such as usage.silent. Relays log it when it appears and when it has gone, and count it
// in weir_problems. Usage that is owed and waits for a person always fails weir doctor.
//
// A lane is behind when its oldest open item is 5 minutes old. A pause or a failing customer fails weir doctor after an
// hour, and refused credentials do so at once. That no relay runs doesn't fail it, since a scheduled job may send the
// items.
//
//   - weir doctor warns of a step that a relay reports as failing, and fails once that has blocked items for 30
//     seconds.
//   - It also reports a setting that the server's next reload or restart would break, such as wal_level. A role that
//     may not read pg_file_settings sees the change only after a reload.
//   - It warns when transaction ids are 1,000 million old, and fails at 1,600 million.
//   - A command gives up after waiting 5 seconds for a lock. It names the session or prepared transaction that holds
//     the lock, and says how to end it.
//
// A restart clears the notices of late outcomes and of a new slot. They stay among the overview's events. A relay that
// stops disappears at once. A killed one is shown as silent after 12 seconds, or 42 if it was idle.
//
// # The figures
//
//   - "lost": Outbox rows without a state, plus counted rows of weir.usage that are in no window. Unknown if there was
//     no audit in 26 hours.
//   - "billed twice": Items that may have been: a person resent them more than 23 hours after their first attempt, or
//     they could explain a surplus at Stripe. They count until they are confirmed, or for 35 days in a lane that isn't
//     reconciled.
//   - "not billed until you act": Items that wait for a person, plus open items of lanes that no relay runs.
//   - "differ": Hours whose sums differ, or for which Stripe gives no sum, as for an unknown customer.
//   - "committed, sent": Items a second, over 10 seconds. Only the relay that reads the WAL sees commits, and only in
//     its own lanes. "Sent" is unknown while one of the lane's relays is silent.
//   - "commit to provider": Time from an item's commit to its first send, or from its insertion if a sweep found it.
//     Estimated from 22 histogram buckets.
//   - "deadline": When the invoice closes: an hour after the tenant's next row in weir.edges, or else after the end of
//     the month, counted from the item's insertion. The queue's deadline is that of its 200 oldest items. For an
//     uncertain item: 24 hours after its first attempt.
//   - "recorded, aggregated, in items, counted by Stripe": A meter's usage at each step to the bill (A, B, C and D in
//     weir.ledger). The reasons beside each difference add up to it.
//
// Recorded and aggregated usage both come from running totals. Relays recount the rows themselves when a partition is
// full, and weir usage audit recounts all rows.
//
// weir_replication_lag_seconds is the age of the oldest WAL that the stream hasn't passed. It is up to a second too
// low, and 0 on a relay that stands by, so take the "max" over relays. For WAL from before the relay's start, it is
// estimated from the times of the checkpoint and of weir's commits.
//
// # Schedule
//
// A busy relay saves its rates, errors and events every 2 seconds. If that fails, it logs the error and keeps
// delivering. The other figures come from audits, which the relays share. Their schedule is in weir.audits, and
// survives restarts.
//
//   - The audit of items reads the ids of new items, and of 10,000 others. It runs every 30 seconds.
//   - The audit of problems reads locked or old items, uncounted usage, differing meters, unused slots. It runs every
//     15 seconds while items move, and every 90 seconds otherwise.
//   - The audit of meters reads customers, thresholds, and windows that look wrong. It runs every minute while items
//     move, and every 10 minutes otherwise.
//   - The audit of usage reads the windows and items of the hours that have changed, and every 10 minutes those of
//     1,000 other windows; no raw usage. It runs every 10 seconds while items move, and every 10 minutes otherwise.
//   - The audit of counts reads the pending and leased items, to check the stream's counts. It runs every 6 hours.
//   - The slices make rounds through all data. They find damage to old rows, such as a change while triggers were off.
//     With 10 million items and windows, a round through the items takes 8 hours, and one through the windows 70 days.
//     The overview and the page of usage say when the last complete round began.
//   - To check everything now, run weir mend for the items and weir usage audit for usage, and request POST /audit for
//     the counts. To have the relays work out the page of usage anew, run DELETE FROM weir.audits WHERE kind = 'usage'.
//   - The audit of usage reads all hours the first time, and before it reports that rows differ. That of counts reads
//     all items if it finds a difference, or if somebody has changed weir.deliveries by hand. A relay also counts all
//     items when it creates its slot, and weir status does if no relay has ever streamed.
//   - The audit of items reads for up to 250 ms at a time during its first round, and after it has found something. If
//     no relay streams, and Prometheus asks for weir_items, it also counts the states: then it continues every 10
//     seconds, and reads for a hundredth of the time while items move.
//   - After an audit of problems or usage, the next one waits a hundred times as long as it took, up to 12 hours. So
//     with many items an hour these figures are old, and the pages say how old.
//   - The console and weir top --watch show the latest audit of problems. The other commands make their own; status and
//     top fall back on the relays' after 3 seconds.
package monitor
