// Package compare compares what weir has sent in an hour with the provider's sum. It confirms the items of an hour that
// agrees, and records a drift for one that doesn't. Its callers choose the hours, and package proof has the rules.
//
//	Collect ──> Plan ──> Lane.Ask ──> Examine ──> Record
//	buckets     requests   responses    comparisons   confirmed items, or drifts
//
// Examine writes nothing. It completes the provider's sum (aliases.go, other_meters.go, replaced_meters.go), reads weir's
// rows again (reread.go), judges (judge.go), and looks for the items that would explain a difference (explain.go).
//
// A bucket that differs is compared again after a delay that doubles, up to a day.
//
// # Several databases
//
// Each database lists and confirms its own items, and its weir.buckets has only those; a comparison adds the parts up. A
// drift is recorded, with the totals, in each database that has a part. An item that several databases have sent counts
// once, as at the provider. Two items with one identity and another value or time both count, so their hour differs. So
// does an hour that a clone has confirmed sums of, if it gets more usage before the clone is made a shard.
//
// # Invariants
//
//   - A sum confirms a bucket only if the sums are equal, nothing is in flight, and no uncertain item could make up for a
//     missing one.
//   - The provider is asked after the items are collected, and weir's rows are read again after the provider was asked.
//     Whatever may have reached the provider in between has left a trace by then, and postpones the bucket. So does
//     a confirmation by an invoice or another round meanwhile.
//   - weir.buckets changes in the transaction that confirms the items, and only if it still holds what was compared.
//   - Sums are decimals, compared in their first 15 digits: the provider's are floating point. An item that their
//     rounding could hide is left to its invoice.
//   - Evidence trusts the provider's word: it has counted what it accepted, unless it has reported otherwise since.
//
// # What it can't see
//
// A meter that counts the last value proves that value only; the bucket's earlier items are confirmed with it. Two
// errors of equal size in one hour cancel each other out. If somebody else takes usage back after its hour was
// confirmed, weir notices only when more usage arrives in that hour, or when a person asks. Items on meters that
// pre-aggregate, or under a mapping that the lane no longer accepts, are not confirmed.
//
// # Failures
//
// After a crash between two portions or databases, the bucket holds the first, and the items of the second still wait.
package compare
