// Package reconcile confirms accepted items (T7) by invoices or the provider's hourly sums, and works out what those
// sums prove about uncertain items.
//
// A bucket is the usage of one customer on one meter in one hour: exporter, mode, meter, customer, hour. The provider
// knows its sum, by the meter's formula; weir knows what it has sent. The database is authoritative for the items and
// for what is confirmed of each bucket (weir.buckets); the provider is authoritative for its sums. A reconciler decides
// nothing from memory.
//
//	accepted items ──collect──> buckets ──plan──> requests ──ask──> the provider's sums
//	                                                                       │
//	    confirm, or record a drift <──judge<── items in flight, or uncertain
//
// # Invoices
//
// Package invoice decides which items a line accounts for, and ConfirmInvoiced adds them to their buckets as a round
// would, so later sums of those hours still agree. Nothing of an unsettled line is confirmed that way.
//
//   - A line proves an item if it equals all that may have reached it, and wouldn't without the item. So it proves no
//     late item, and none that its rounding hides. A level proves the period's earlier levels with it.
//   - After 60 days no sum can be compared any more. The remaining items are then confirmed if nothing is left to bill:
//     their line is equal, carried forward or written off, or they are from a trial or a pause.
//   - An hour that differs, or has items in doubt, is left to its sum.
//
// # Finding the items
//
// weir.awaiting lists the accepted items by bucket, each once, in the order of their acceptance. A round reads the
// items that are new and those of the buckets that it compares. An entry is only a hint: the items are read again
// before they count. This costs producers and lanes nothing: only the exporter knows which bucket a payload belongs to,
// and only the reconciler asks it. Before it lists new items, a round waits for the transactions that may still accept one,
// so nothing is ever listed twice.
//
// # Several databases
//
// The provider has one sum for all databases that bill to its account (Config.Databases). Each database lists and confirms
// its own items, and its weir.buckets has only those; a comparison adds the parts up. A drift is recorded, with the totals,
// in each database that has a part. The first database has the turns and the allowance. Unless all databases respond, the
// provider isn't asked (ErrNotCompared). An item that several databases have sent counts once.
//
// # Requests
//
// Providers limit requests. One request covers a hundred hours of a customer on a meter, and they go to items in
// doubt, then to lines with an unexplained difference, and then to the hours that have waited longest. If those have
// waited for a day, half of the requests go to a sample of recent usage. A
// bucket that differs is compared again after a delay that doubles, up to a day. Hours in which weir has no usage are
// compared only if a person asks.
//
// # Providers
//
// Records are all that a reconciler knows of a provider. Some offer more: meters that match by filters (Matcher), customers
// with several names (Detailed), and a search for single events (Finder), which Search asks about uncertain items.
//
// A deleted customer has no sums. Its refused items are abandoned, and the earlier ones confirmed by their acceptance.
//
// # Old items
//
// Clear asks the same sums about pending items that are so old that the provider may have forgotten their identifiers
// (machine.Age). It may spend the allowance in a burst, on the nearest invoice first. A relay calls it, whether or not
// rounds run.
//
// # Invariants
//
//   - A sum confirms a bucket only if the sums are equal, nothing is in flight, and no
//     uncertain item could make up for a missing one.
//   - The provider is asked after the items are collected, and weir's rows are read again after the provider was asked.
//     Whatever may have reached the provider in between has left a trace by then, and postpones the bucket.
//   - No transaction spans two databases, and none changes their total.
//   - weir.buckets changes in the transaction that confirms the items, and only if it still holds what was compared.
//   - Sums are decimals, compared in their first 15 digits: the provider's are floating point. Each fraction may add
//     an error of 2⁻⁵³ of the sum, and an item that is smaller than that error is left to its invoice.
//   - Evidence trusts the provider's word: it has counted what it accepted, unless it has reported otherwise since.
//   - Only Settle moves an item out of uncertain, and it does exactly what a person was shown. Nothing here sends an
//     item.
//   - A difference is billed without a person only if the hour has items in doubt (machine.InDoubtSQL), two comparisons
//     have found the same, and no item that the provider may have dropped explains it (Config.Correct).
//   - An item is named by its claim or its identity, never by its id alone: after lost commits that may be another
//     item's.
//
// # What it can't see
//
// A meter that counts the last value proves that value only; the bucket's earlier items are confirmed with it. Two
// errors of equal size in one hour cancel each other out. If somebody else takes usage back after its hour was
// confirmed, weir notices only when more usage arrives in that hour, or when a person asks. Items under a mapping that
// the lane no longer accepts can't be read, so they are not confirmed (weir_reconcile_unreadable_items); nor are items
// on meters that pre-aggregate.
//
// # Failures
//
// A round that fails saves its results so far; the next one continues. If a relay dies during a round, another relay
// takes over once the interval is over. After a crash between two portions or databases, the bucket holds the first, and
// the items of the second still wait.
//
// # Settings and the allowance
//
// By default, relays compare all Stripe and Metronome lanes, unless one has "remove: accepted". If the key may not read
// sums, weir doctor warns; with reconcile.enabled set to true, it fails. If reconcile.enabled isn't set,
// poll_error_reports on any lane counts as true. Where nothing is compared, the verdict says so.
//
//   - Billing periods may use all of the allowance, and invoices four fifths.
//   - Old items may use seven tenths in a burst. weir begins with the customers whose billing period ends soonest.
//   - Sums and polling for error reports take at most reconcile.requests_per_hour, and slow down as the allowance is
//     used. At the defaults, while invoices are compared, they take an eighth of the provider's allotment.
//
// Commands such as weir recover have their own limit, --max-requests. They and the relay's reads of the list of meters
// don't count towards the allowance.
//
// A round reads the items that were accepted since the last one, the hours that it compares, and the items that are
// open or uncertain. It never reads all accepted items again. While a transaction that has changed weir.deliveries
// stays open, newly accepted items wait, and the relay logs a warning; producers' transactions don't count. Items that
// the lane's mapping couldn't read are tried again once after each restart.
//
// If the database's clock is set back by more than reconcile.grace, rounds may miss the items of that time. weir
// reconcile --apply reads all accepted items, and confirms those too.
//
// # Cases with several databases
//
//   - Suppose that the first database has no relay. The other databases' relays report not compared after three
//     intervals and a minute.
//   - Suppose that a producer enqueues the same item in two databases. It counts once, as at Stripe. If Stripe billed
//     both, because they were sent more than a day apart, the hour differs.
//   - Suppose that two items have one identity, but another value or time. Both count. Stripe has dropped one, so the
//     hour differs.
//   - Suppose that a cancellation is in another database than its item. It is quarantined as original_ineligible:
//     enqueue it where the item is. If you release it instead, the total includes it.
//   - Suppose that Stripe reports an error. weir applies the report in each database. A webhook gets 503, and Stripe
//     repeats it, until all have it. A relay that receives webhooks connects to all databases, so send them to the
//     first database's relays.
//
// Acknowledge a surplus once, in any database. If Stripe lacks items of several databases, use --missing in each.
//
// A clone has copies of the original's confirmed sums, until you make it a shard. If more usage arrives for such an
// hour before that, the total has them twice, and the hour differs.
//
// # Other reporters
//
// In shadow mode, each round compares one customer, in turns. It compares ten for three hours after a cutover, and then
// one for 35 days, or 70 for max and unique. It knows only customers that have windows or a row in weir.customers.
//
// After a cutover, every other request is for one of the busiest customers. So a job that reports everything is noticed
// within two rounds of its usage reaching the provider's sums, however many customers you have. One that reports only a
// few is noticed when one of them has its turn, when ordinary reconciliation gets to the hour, or on the invoice. weir
// doctor says how many customers haven't had a turn.
//
// # Raw usage in doubt
//
// After a failover, a difference needs a person in these cases:
//
//   - The hour has several series or the end of a billing period, so the sum doesn't tell which window differs.
//   - The meter bills "max" or "unique".
//   - The hour has more than 12 other unconfirmed items, or the loss of some of those would explain the difference too.
//   - The lane has no sums that weir can read. Only weir list --in-doubt shows these items.
package reconcile
