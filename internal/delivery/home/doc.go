// Package home finds out which history of the database a relay is connected to, and whether the
// relay may send from there.
//
//	found, err := home.Looker{DB: pool, Horizon: policy.Horizon}.Look(ctx)
//	if found.Kind.Goes() {
//		// relays may send
//	}
//
// A database can exist more than once. After a failover, restore, clone or upgrade, the original may have sent items
// that are still pending in the copy. The provider forgets after a day what it received, so a copy that simply
// continued would bill again.
//
// The table weir.home has one row, which travels with the database: the history in which the relays last worked. Before
// its first claim, and whenever connections broke, a relay compares this row with the server and judges the difference:
//
//	no difference                            home: continue
//	a standby was promoted, or an upgrade    continue; items from the old history count as attempted
//	a restore, a template, a dump, a clone   send nothing until a person adopts the copy (weir adopt)
//
// A snapshot has the history of its original. So the row also has the addresses in the relays' URLs. If a relay's URL
// has none of them, the server was started or promoted since a relay last worked, and that was over 15 minutes ago, a
// person decides too.
//
// Safety depends on "count as attempted". The row keeps the gaps: the times between the last relay seen and the moment
// a copy became home, in which another history may have continued alone. An item's horizon then begins not with its
// first attempt in this copy, but with the first such moment after the item was inserted, or after the usage itself,
// since producers report again what is missing. Inside the horizon the provider still knows what it received; past it
// the item is uncertain, and weir recover settles it by evidence.
//
// A promotion or an upgrade leaves no gap if the relays find all their claims in the new history: see [Looker.Testify].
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
// event stream doesn't. An item in doubt has a provider_ref that begins with duplicate, and retention keeps it. The
// same goes for an uncertain item that weir recover accepts, or sends again without evidence. In a lane that bills
// nothing, retention keeps it only for lostcommits.LostTimeNotice, and nobody is asked to confirm it.
//
// Package internal/billing/reconcile/internal/repair says when relays bill an hour's difference by themselves, and what stops them.
//
// The lost commits may have had items that this copy never makes. So relays compare the hours from two hours before the
// last sign of a relay until the takeover, with half of each round's requests. They do so once for each customer and
// meter with usage within a day of that time. A surplus becomes a drift.
//
// # Old items
//
// In a billing provider's lane, the provider's sums must clear an old item (see machine.Age). The replacement of an
// item is as old as that item, and the item of a window that was held is as old as its usage.
//
// A newly enqueued item can be old too. While no relay worked in this database, another copy may have enqueued and sent
// the same usage, such as a window of raw usage. So after a failover, or more than 15 minutes without a relay, weir
// looks at each item's timestamp. If the usage is dated before the end of that outage, weir counts the item's age from
// its timestamp, but at most from the start of the outage.
package home
