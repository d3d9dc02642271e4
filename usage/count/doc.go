// Package count adds up raw usage into what is billed, exactly once. It is part of the engine: its API may change in
// any release.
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
// A large transaction stays out of the cursor while its rows are added up beside the cuts, so that it doesn't delay the
// others. One later cut counts it whole.
//
// The package needs no slot. The log only tells when to look.
//
// # Invariants
//
//   - The windows, the items and the cursor change in one transaction, under one snapshot. It happens whole or not at
//     all.
//   - Of several relays, one cuts: the cursor's row is locked, and its number fences the update.
//   - The rows of all windows and strays are those that the cursor's snapshot shows.
//   - No window emits, and no flush is fulfilled, in a cut that leaves out a large transaction.
//   - An item has the difference between its window's total and what earlier items had, and the window's next revision
//     in its identity.
//   - The SQL function weir.period alone says where a billing period begins and ends, and by when its usage is sent.
//   - All items of a window have one destination (weir.address). A maximum or a number of keys is billed once for each
//     period, series and destination.
//   - A window that can't be billed is held, says why, and rests until something changes. No window and no row stops the
//     others.
//
// Several databases may bill to one account. A window's identity includes its database's name. Check holds the windows
// of a name or a tenant that is in two of them; Rename and Move resolve that.
//
// The statements of a cut are the files in the directory sql, in this order: move, fold, leave, tear, reopen, emit.
// Each runs in psql. Those of time-weighted meters come in between: see levels.go.
//
// # Failure
//
// A cut that dies is rolled back, and the next one counts the same rows. A promoted standby has the cursor that belongs
// to its rows, and goes on from there; items that the lost history sent have the identifiers of those that are sent
// again. If their values differ, the provider keeps the first ones, and Correct has the windows emit the difference. After
// a dump or a subscription, the transaction ids of the rows mean something else: there a cut refuses to work.
//
// # Large transactions
//
// A running relay adds up a transaction of more than 250,000 rows in the background, on one more connection. Other
// usage reaches its windows meanwhile, but no window becomes an item and no flush returns until that transaction is
// counted.
//
// Other usage still waits for a large transaction in these cases, so prefer smaller ones:
//
//   - It is in an attached table, or in a backlog from a time when no relay ran, or weir run --once counts it.
//   - It has more than about 30,000 combinations of tenant, meter, window, dimensions and unique key.
//   - Its meter is unknown, or one of its windows has rows on both sides of an edge.
//   - The meters change before it is counted, or the destination of a tenant with a "max" or "unique" meter does.
//
// # Warnings, audits and partitions
//
// A meter is reported as silent after twice its longest pause of the last 35 days, and at least 3 hours. If it had
// usage in fewer than 6 hours, that takes at least a day.
//
// If a constraint or trigger refuses or skips a window, all of that tenant's usage waits, as it does if a trigger takes
// more than a few seconds. weir doctor names the tenant, and weir tries again every minute. If this happens to more
// than 100 tenants at once, nothing is counted until you correct it.
//
// weir usage audit compares the rows with the windows, and the windows with the items. It is normal for the items to
// add up to less than the windows if usage was written off or is another job's, or if a period of "max" or "unique" has
// several windows.
//
// weir removes old rows by partition, after a check that its row count and sum equal what was counted. A change that
// the table's owner makes during that check can be missed. A partition that differs stays, and weir reports it. The
// audit includes what was removed.
//
// Relays create partitions about a day ahead. Other rows go into a default partition, which Postgres scans whenever
// partitions are created; counting and inserts into it wait meanwhile. So start a relay before you insert millions of
// rows.
//
// The audit counts the replacement of a window's item instead of the original.
//
// # The end of a period
//
// Some invoices are fixed as their period ends. So two minutes before a period or a price ends, weir sends all open
// windows, whatever grace and "every" say. Usage that comes after that waits at most a quarter of the time that is
// left. For 72 hours after the end, late usage is sent at once.
//
// Stripe may cut an invoice line at the edge or at the start of the edge's minute. So no item gets a timestamp in
// between: usage before an edge at 09:30:07 is stamped 09:29:59 at the latest, and usage after it 09:30:08 at the
// earliest. This can't work between two edges in the same minute.
//
// # Late edges
//
// A line is owed the aggregate of the usage in its period. A window that an edge divides is torn, and its tenant's
// meter sends nothing until it is divided, or for ten minutes. A relay reads the window's rows again beside the cuts,
// from the transactions of the edge's hour on. One transaction then gives each side its usage, and takes back each item
// that may be on the wrong line, at that item's own timestamp. So the two cancel out, wherever the provider cuts.
// Each side then sends its difference. A level can't be taken back, only replaced.
//
// What was counted stays counted. If rows of an attached table were changed or deleted since, what they no longer show
// stays before the edge, unless the window's first row is there and its last one is gone.
//
// A window can't be divided if its rows or items are gone or in another database, or if it was written off or
// corrected. At a learnt edge it is then billed in the later period, and the comparison of invoices reports
// across_bound. Otherwise it is held as late_edge.
//
// A new price divides "max" and "unique" only if the provider drops the earlier usage: see weir.edges.kinds.
// Otherwise their gains are dated after it once it is learnt, since the old price's line is closed. A gain of the last
// minutes before the change that was sent just after it is taken back, and dated anew. That relies on the database's
// clock being less than 10 seconds ahead of the provider's. "last" sends its level less weir.billed_level.
//
// # Cutovers
//
//   - Suppose that a row or correction arrives after the cutover, for a time before it. It is the old job's, and weir
//     doesn't bill it. weir usage compare lists it, and weir doctor warns for three days, since the job may have missed
//     it.
//   - Suppose that the cutover's hour is in the past, by up to 30 days. weir sends what it has counted since. Whatever
//     the job has reported for that time is billed twice, so this needs --may-bill-twice.
//   - Suppose that the time is inside an hour. It is refused, since the provider's sums couldn't tell the two reporters
//     apart.
//   - Suppose that the meter bills "last". weir sends the first level that is recorded after the cutover. Until then
//     the job's level holds.
//   - Suppose that a tenant gets another customer. weir takes all of the job's usage for the new customer's, also that
//     from before. The bills are right, but both customers' earlier hours and lines seem to differ: write that off, and
//     don't carry it.
//   - Suppose that "shadow: true" is added or removed later. Nothing changes about who bills. weir doctor fails if the
//     setting is on a meter that was never in shadow mode, or missing on one that has had no cutover.
//   - Suppose that a failover or restore loses the cutover. Repeat the command. Without "shadow: true", weir doctor
//     fails for a lost first cutover; check others with weir usage cutover.
//
// If both reporters of a max or unique meter report in the hour in which the period changes, that hour differs, and has
// to be acknowledged.
//
// The old job acts on weir.bills(), so edges never change its answer for a time that is over. A period that weir learns
// of after it has begun stays with whoever was reporting then. That concerns an anchor reset. Don't let the job ask
// about times that are still to come.
//
// A tenant without a subscription at the cutover is weir's at once, if relays can tell. They must read subscriptions,
// and at Metronome or in any database but the first, weir.customers must name the meter's customers. Otherwise a first
// period that begins in the cutover's calendar month is the job's.
//
// If the edge at which the reporter changed is later moved or deleted, one period has two reporters. weir doctor then
// fails until three days after the period's end. Put the edge back, or correct that invoice at the provider.
//
// A cutover changes all listed databases, one after the other, and needs all of them. If it is interrupted, repeat it
// with the same token. Tenants can move as usual.
//
// # Moving a tenant
//
// The move carries the tenant's windows of "max", "unique" and "last", with their keys and levels, and what has been
// billed for them. It merges them with any that the new database has, so each period is billed once. It also carries:
//
//   - Time-weighted levels, and what has been billed for them in the last 35 days. The new database bills the rest.
//   - Edges and customer. The move is refused if the two databases have different customers for the tenant, or if a
//     third database has a past edge that both lack. Then move the tenant from that one first, or insert the edge in
//     the new one. If the tenant is held as shared or unchecked, all databases must be reachable for this check.
//   - Event ids, as far as their rows are still kept (usage.keep). To find them, the move reads all rows and ids of
//     each database that the tenant has been in. So from a tenant's second move on, all databases must be reachable. An
//     event that both databases had recorded before the move counts twice.
//
// Rows, sums, counts and items stay in the old database, which goes on sending them. Both audits stay true.
//
// To move a tenant back, swap the labels. Its edges, thresholds and customer replace those that it had left behind.
// Edges and thresholds that you have inserted there since the last move stay. The move is refused if you have deleted
// the customer in only one of the two. A hold that you have released in only one still applies in the other.
//
// If a wrong row has raised a maximum, run weir usage correct in each database that the tenant was in during that
// period: otherwise a later move brings the wrong value back.
//
// If the writes move first, the new database counts usage without the tenant's edges, perhaps across the end of a
// period. The move divides such windows, and counting in that database waits while their rows are read. So move the
// tenant before the period's invoice is finalized, and within usage.keep.
//
// If an edge is only in a third database that the move didn't check (it was down, got the edge later, or no usage was
// counted yet), "last" may bill an earlier level, without a warning. Insert edges in every database that takes the
// tenant's writes.
//
// A relay of the first database compares the names and tenants of all databases. Here "last" includes time_weighted. It
// does so every 3 seconds, or every minute if no meter is of "max", "unique" or "last"; it visits at most 20 databases
// a second. It reads only the tenants that are new, shared or recently moved. weir run --once compares if one of its
// windows waits for that.
//
// A tenant that is new to a database sends its first "max", "unique" or "last" after such a comparison, for which all
// databases must be reachable. From then on it doesn't depend on any other database. A flush waits for the comparison.
//
// weir doctor names the tenants, with the command for each. A tenant's windows that are held for these reasons can't be
// written off. If two databases had both billed a maximum or keys, the move takes the surplus back with a negative
// item.
//
// # Names of databases
//
//   - A database gets its name with its first window. So clones of an unused template have different names. If a relay
//     has ever run in the template, each clone sends nothing until you adopt it with weir adopt.
//
// The name follows from the database's first transaction with usage, so a failover that loses the first window arrives
// at the same name. The exception is a failover that also loses that transaction, but keeps one that ran beside it.
// Usage that was already sent is then billed again, and reconciliation reports it.
//
// weir usage shard reads all rows and items of both databases. Those that both have are inherited, and the later ones
// are the clone's own. It refuses a time that contradicts this, and names the range that fits. It also refuses the
// original, if weir can tell which that is.
//
// A database that has counted usage under release 0.2.0 keeps its windows' identifiers. In any other, they include the
// database's name, unless an old relay counts its first usage or sends the item.
package count
