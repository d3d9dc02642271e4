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
package home
