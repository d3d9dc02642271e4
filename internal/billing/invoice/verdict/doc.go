// Package verdict says what an invoice line lacks, and why. It sees only plain values, and reads nothing itself: its
// caller hands it the line, the items, and what the windows show. Two questions are too expensive to answer for every
// line, so they are functions that the caller passes in: AskTerms and IsIntended.
//
//	lines ──NewResults──► NewSheet ──► a Tally for each ──Judge──► Result: its Status, Causes and Facts
//	                                        ▲
//	               Add (items), AddLevels, AddReported (windows)
//
// items.go gives each item its fate for a line, tally.go adds up the items by fate, and judge.go finds the fates that
// explain a difference. unlined.go judges the usage that has no line.
//
// # Invariants
//
//   - Periods are matched by the minute. Usage in the minute of a bound counts for the later period, so that each item
//     counts once. If the provider cuts elsewhere, both lines differ, and say so.
//   - A line is not compared if weir's number may be incomplete, or if the line may lack usage on purpose.
//   - A line that another invoice has replaced lacks nothing, so what was carried from it has to be taken back.
//   - A line belongs to the provider's id of its customer, and has the items of all that customer's aliases.
//
// # weir's number
//
// For each line, weir adds up the lane's items for that customer and meter in the line's period, by the meter's
// formula. Items count even if they are unsent or wait for a person. Abandoned and cancelled items don't, and a
// negative total counts as 0. Held windows count too, unless they are held for lack of a customer. The level of a
// "last" meter comes from the windows, unless the line has an item that you enqueued, replaced, abandoned or cancelled.
//
// Periods are matched by the minute, and the lines of a price's tiers are added up. If Stripe shows no fraction, a
// difference of less than 1 can't be seen. If the price divides the quantity, either number is accepted, and a note
// says which one was compared.
//
// Causes are inferred from the items' states and times, so the database's clock must agree with the provider's. "Up to"
// marks a cause that may account for only a part of its amount.
//
// # Why a line is not compared
//
//   - The invoice is void, or was created before the line's period ended.
//   - Retention may have removed items of the period, or the lane can't read an item that may belong to it.
//   - The meter is unknown, or counts only one event in an hour or a day.
//   - The key may not read something, or --max-requests is reached.
//   - The line differs, but that may be on purpose: it is a trial or the invoice item of a removed price, its period
//     has threshold invoices, or another line bills the same meter. If it is wrong even with all that those
//     other lines bill, it fails the same checks as a difference, with the cause unexplained.
//   - The lane has no usage at all for the line, so another lane or program has reported it. weir invoices shows such a
//     line as different, but it fails no check.
//
// A line that equals the items can still be in doubt. It is then not compared, and fails the same checks as a
// difference. That happens if usage was counted across its bounds, or if a correction exceeds the line's usage: one
// that was carried, follows an earlier line of its period, or is of a meter with a standing policy.
//
// For a line that another job has reported to, weir's number includes what weir counted in shadow mode. If the line has
// something else, the cause is old_reporter. If weir began to count within the period, it can't know the job's part:
// the line is then not compared, unless it lacks some of weir's own items. A line without any item of weir's fails no
// check.
//
// # A meter that was replaced
//
// Stripe's meters that have had the same event name are one meter here. A line of a deactivated one lacks what was
// accepted after that, with the cause meter_replaced. A move to a price on the new meter is a change of price, but
// nothing is carried between meters with different formulas.
//
// # Several databases
//
// Of a tenant who has moved, the level of the database with the latest usage counts. One identity with different
// amounts counts twice, and the one that the provider has dropped shows as rejected.
package verdict
