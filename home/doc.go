// Package home finds out which history of the database a relay is connected to, and whether the relay may send from
// there. It is part of weir's engine and may change in any release.
//
//	found, err := home.Looker{DB: pool, Horizon: policy.Horizon}.Look(ctx)
//	if found.Kind.Goes() {
//		// relays may send
//	}
//
// A database can exist more than once. A standby is promoted, a backup restored, a volume cloned, a server upgraded:
// each time a copy continues, and the original may have sent items that are still pending in the copy. The provider
// forgets after a day what it received, so a copy that simply continued would bill again.
//
// The table weir.home has one row, which travels with the database: the history in which the relays last worked. Before
// its first claim, and whenever connections broke, a relay compares this row with the server and judges the difference:
//
//	no difference                            home: continue
//	a standby was promoted, or an upgrade    continue; items from the old history count as attempted
//	a restore, a template, a dump, a clone   send nothing until a person adopts the copy (weir adopt)
//
// Safety depends on "count as attempted". The row keeps the gaps: the times between the last relay seen and the moment
// a copy became home, in which another history may have continued alone. An item's horizon then begins not with its
// first attempt in this copy, but with the first such moment after the item was inserted, or after the usage itself,
// since producers report again what is missing. Inside the horizon the provider still knows what it received; past it
// the item is uncertain, and weir recover settles it by evidence.
//
// # Invariants
//
//   - A relay is recorded in the row before it sends anything, so that no copy looks like one of an idle database.
//   - The row changes only from the history that was read to the one that was judged. So of several relays, one adopts
//     a copy, and the others find it adopted.
//   - A claim or a settle names its history in the statement itself.
//
// # Items in doubt
//
// An item isn't in doubt if the destination says that its identifier is new. Only NATS and Stripe do, and Stripe's
// event stream doesn't. weir status, weir doctor and weir usage audit report items in doubt, weir list --in-doubt lists
// them, and retention keeps them. Their provider_ref begins with duplicate. The same goes for an uncertain item that
// weir recover accepts, or sends again without evidence.
//
// A sum can't show that a lost item had the same value but other dimensions. Stripe then bills the old dimensions, and
// weir confirms the item. At Metronome, weir searches for the event and reports the difference. Correct it at the
// provider, then run weir recover --as confirmed, and acknowledge the surplus that remains.
//
// With several databases, the difference is that between the provider's sum and their total. If more than one of them
// has lost commits in the hour, weir bills it only if all those items have the same tenant, dimensions and billing
// period. For a meter that takes the last value, only one database may have usage in the hour.
//
// If your subject_ref comes from a sequence, a lost number may be used again later than 15 minutes after the takeover.
// Only regular reconciling or the inbox notices that.
//
// # Hours without items
//
// The lost commits may have had items that this copy never makes: their rows are lost, or late usage brings the hour
// to 0. So relays compare the hours from two hours before the last sign of a relay until the takeover, once the last
// one is over. They do so once for each customer and meter that has windows or compared items within a day of that
// time, with half of each round's requests. If reconciling is off, only relays that count raw usage do it. A surplus
// becomes a drift: take it back at the provider, or acknowledge it if the usage was real.
//
// weir can't find a customer whose only usage was lost, lost late usage for older hours, nor anything in a lane without
// sums. So for 3 days, weir status and weir doctor name the time in which commits may have been lost. Compare what the
// destination received then with weir list.
//
// # Old items
//
// With several databases, all must be reachable to clear old items. A relay that doesn't serve the first database asks
// nothing: the first one's relay looks for its old items every reconcile.interval, and clears them. If another database
// has sent the same item, the old one becomes uncertain as already_counted, and weir recover accepts it.
//
// The replacement of an item is as old as that item, and the item of a window that was held is as old as its usage.
//
// A newly enqueued item can be old too. While no relay worked in this database, another copy may have enqueued and sent
// the same usage, such as a window of raw usage. So after a failover, or more than 15 minutes without a relay, weir
// looks at each item's timestamp. If the usage is dated before the end of that outage, weir counts the item's age from
// its timestamp, but at most from the start of the outage.
//
// A sum can't show an item that the original has sent and then taken back with a correction in the same hour. The copy
// sends that item again, and lacks the correction.
//
// # Other destinations
//
// weir can't ask a broker or a webhook what it has. In a copy that weir has detected, it assumes that the original may
// have sent any item enqueued before the copy took over. It counts such an item as first attempted when a relay was
// last seen, or when it was enqueued, whichever is later. Within the lane's horizon weir sends the item; after that,
// the item becomes uncertain. The same applies to items that you enqueue later, by the timestamp in their payload.
package home
