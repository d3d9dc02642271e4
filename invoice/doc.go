// Package invoice compares the metered lines of finalized invoices with a lane's items. It compares quantities, never
// prices, and changes nothing.
//
// A line is the usage of one customer on one meter in one period. The provider is authoritative for the line, and the
// database for weir's own number: what the lane's items in that period add up to by the meter's formula. That includes
// items that are unsent or wait for a person, but not abandoned ones.
//
//	Provider ──lines──┐
//	                  ├──tally──► weir's number ──judge──► equal, differs (why), or not compared (why)
//	outbox ───items───┘
//
// # Invariants
//
//   - Periods are matched by the minute. Usage in the minute of a bound counts for the later period, so that each item
//     counts once. If the provider cuts elsewhere, both lines differ, and say so.
//   - The items are read in one snapshot, after the invoices. Memory grows with the lines and cancellations, not with
//     the items.
//   - A line is not compared if weir's number may be incomplete, or if the line may lack usage on purpose.
//
// # Failures
//
// If the provider refuses a request, or the requests are used up, the report has what was read until then, and says why
// it is incomplete. An error of the database ends the comparison.
package invoice
