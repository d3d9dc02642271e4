// Package count adds up raw usage into what is billed, exactly once.
//
// Producers insert a row into weir.usage for each thing that happens, in the transaction in which it happens. A cut
// counts the rows that became visible since the last one into windows, and enqueues an item for each window that is
// due, all in one transaction:
//
//	weir.usage ──── cut ───▶ weir.windows ──── due ───▶ weir.outbox ───▶ a lane
//	                 │
//	            weir.cursors
//
// The cursor is a snapshot: the set of transactions whose rows are counted. A row belongs to a cut if the cut's own
// snapshot shows it and the cursor's didn't. So a transaction may take as long as it likes: its rows are in the first
// cut after its commit. A time or an id as cursor would skip them.
//
// A large transaction is added up beside the cuts, so that it doesn't delay the others: see package pass. Counting
// needs no slot. The WAL only tells when to look.
//
// # Invariants
//
//   - The windows, the items and the cursor change in one transaction, under one snapshot.
//   - Of several relays, one cuts: the cursor's row is locked, and its number fences the update.
//   - The rows of all windows and strays are those that the cursor's snapshot shows.
//   - No window emits, and no flush is fulfilled, in a cut that leaves out a large transaction.
//   - An item has the difference between its window's total and what earlier items had, and the window's next revision
//     in its identity.
//   - An early item only bills sooner: without it, the window's next item would bill the same usage.
//   - The SQL function weir.period alone says where a billing period begins and ends, and by when its usage is sent.
//   - All items of a window have one destination (weir.address). A maximum or a number of keys is billed once for each
//     period, series and destination.
//   - A window that can't be billed is held, says why, and rests until something changes. No window and no row stops the
//     others.
//
// Several databases may bill to one account. A window's identity includes its database's name. Check holds the windows
// of a name or a tenant that is in two of them; Rename and Move resolve that.
//
// README.md says what each of the internal packages does, and leads along the path of a row.
//
// # Failure
//
// A cut that dies is rolled back, and the next one counts the same rows. A promoted standby has the cursor that belongs
// to its rows, and goes on from there; items that the lost history sent have the identifiers of those that are sent
// again. If their values differ, the provider keeps the first ones, and Correct has the windows emit the difference. After
// a dump or a subscription, the transaction ids of the rows mean something else: there a cut refuses to work.
//
// # Refusals and audits
//
// If a constraint or trigger refuses, skips or stalls a window, its tenant is set aside and tried again every minute.
// With more than 100 such tenants, nothing is counted.
//
// Old rows are removed by partition, after a check that its row count and sum equal what was counted. A change by the
// table's owner during that check can be missed. The audit includes what was removed, and counts an item's replacement
// instead of the original. Items add up to less than their windows if usage was written off or is another job's, or if
// a period of "max" or "unique" has several windows.
//
// # The end of a period
//
// Some invoices are fixed as their period ends. So two minutes before a period or a price ends, weir sends all open
// windows, whatever grace and "every" say. Usage that comes after that waits at most a quarter of the time that is
// left. For 72 hours after the end, late usage is sent at once.
//
// Stripe may cut an invoice line at the edge or at the start of the edge's minute. So no item gets a timestamp in
// between: usage before an edge at 09:30:07 is stamped 09:29:59 at the latest, and usage after it 09:30:08 at the
// earliest. This can't work between two edges in the same minute. Package divide handles an edge learnt late.
package count
