// Package reconcile confirms accepted items (T7) by invoices or the provider's hourly sums, and
// works out what those sums prove about uncertain items.
//
// A bucket is the usage of one customer on one meter in one hour: exporter, mode, meter, customer, hour. The provider
// knows its sum, by the meter's formula; weir knows what it has sent. The database is authoritative for the items and
// for what is confirmed of each bucket (weir.buckets); the provider is authoritative for its sums. A reconciler decides
// nothing from memory. Records are all that it knows of a provider.
//
//	accepted items ──collect──> buckets ──plan──> requests ──ask──> the provider's sums
//	                                                                       │
//	    confirm, or record a drift <──judge<── items in flight, or uncertain
//
// # Where things are
//
// This package has the exported names (names.go), the steps of a round (round.go), what a person asks and decides
// (examination.go, search.go, acknowledge.go), and confirming by invoices (invoiced.go). The packages in internal do the
// rest, and the comment of each has its rules and invariants:
//
//	rounds     which waiting hours a round compares
//	repair     billing an hour's difference: by relays after a failover, or by a person after a shortfall
//	cutover    watching for another job that reports the same usage
//	customers  the items of customers that the provider has deleted, or has never had
//
//	compare    comparing an hour, confirming it, and recording its drift
//
// The first four are jobs, and build on the last. No job imports another, except that rounds call repair.
//
// A relay reads sums too, to clear old items. So two more packages lie below package sums: lane has the databases, their
// clocks, the allowance and the requests, and proof has the rules of what an hour's sum proves.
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
// # Several databases
//
// The provider has one sum for all databases that bill to its account (Config.Databases). A surplus is acknowledged in any
// of them, and missing items are rejected in each. Unless all databases respond, the provider isn't asked (ErrNotCompared).
//
// # Invariants
//
//   - Only Settle moves an item out of uncertain, and it does exactly what a person was shown. Nothing here sends an
//     item.
//   - A difference is billed without a person only after lost commits. See the package repair.
//   - No transaction spans two databases, and none changes their total.
//   - An item is named by its claim or its identity, never by its id alone: after lost commits that may be another
//     item's.
package reconcile
