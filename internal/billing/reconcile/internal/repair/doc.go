// Package repair bills the difference of an hour in which the provider's sum isn't what weir has sent. Relays do that by
// themselves after lost commits (automatic.go). A person can have it done for usage that the provider has dropped
// (shortfall.go). This package reads the facts and writes the result; package proof decides what relays may bill.
// Items that Stripe's stream has dropped are only rejected here (dropped.go).
//
// A failover may lose commits whose items were already sent. The new primary then makes items with the same identifiers,
// perhaps with other values, and the provider keeps the first ones. Such an item is in doubt.
//
// # When relays bill an hour again
//
//  1. A round compares the hours that have items in doubt first (items_in_doubt.go). It also goes once through the other
//     hours around the loss (lost_hours.go). The comparisons of each round end in Repairer.Conclude.
//  2. If the provider's events can be searched, the items in doubt are looked up there (event_search.go).
//  3. Repairer.correct gets each hour that differs, in a round and in weir reconcile --apply (automatic.go).
//  4. It waits until two comparisons have found the same sums, and the loss is older than the grace (history.go, and
//     proof.History.Settled).
//  5. proof.LostHour.Plan returns the amount for each window, or an obstacle.
//  6. The windows send the amounts, and the hour's items are confirmed in the same transaction (transaction.go). For a meter
//     that counts the last value, the level is sent again instead, and a later comparison confirms the hour.
//
// # What stops them
//
//   - The lane has no Config.Correct.
//   - Step 4 isn't over.
//   - Plan names an obstacle. The comment of package proof has a table of them, with an example each.
//   - The amount could have several prices (prices.go).
//   - No window can send it: the meter is of the kind max or unique, or the window is gone (errNoWindow).
//   - The hour has changed since it was compared (compare.ErrChanged). A later round compares it again.
//
// An hour that isn't repaired stays a drift, and advice.go says what a person should do about it.
//
// # Invariants
//
//   - A difference is billed without a person only after a failover or a restore, which may have lost commits, and when
//     two comparisons have found the same. Its price must be clear, and its meter other than max or unique.
//   - Relays add at most what the items in doubt add up to. What they take back has no limit.
//   - An hour is corrected again only after another loss or repeat, or to take back what was only late.
//   - A repair confirms the hour's items in its own transaction, so its amount is never billed again.
package repair
