// Package settle decides what usage that missed its invoice may still cost. It has no database, provider or clock.
//
// A unit doesn't cost the same on every line: prices, tiers and discounts differ. So usage moves to another line only
// if it costs the customer no more there, whatever else is still used in that line's period.
//
//	own Line ──┐           ┌─► Free: it would have added nothing to its own line
//	debt ──────┼─► Bound ──┼─► Fits: the open line charges no more for it
//	open Line ─┘           └─► the rest, which nobody may bill unasked
//
// # Invariants
//
//   - The most that Fits can add to the open line <= what Free and Fits would have added to their own. A price that
//     rounds to packs may exceed that by one pack for the whole line.
//   - No unit pays for another, so a debt may be settled in any number of steps.
//   - A credit is the mirror image: it fits if the open line gives back at least as much.
//
// Amounts are in the currency's smallest unit, before tax. weir reads prices only for this bound, and sets none.
package settle
