// Package invoice compares the metered lines of finalized invoices with a lane's items, keeps the results, and settles
// the differences. It compares quantities, and reads prices only so that a carry never overcharges.
//
// A line is the usage of one customer on one meter in one period. The provider is authoritative for the line, and the
// database for weir's own number: what the lane's items and held windows in that period add up to by the meter's
// formula. That includes items that are unsent or wait for a person, but not abandoned ones. weir.invoice_lines is
// authoritative for what was carried forward or written off.
//
//	Provider ──lines──┐
//	                  ├──tally──► weir's number ──judge──► equal, differs (why), or not compared (why)
//	outbox ───items───┘                                                 │
//	   ▲                                                                ▼
//	   └──────────────────── carry forward ◄──────────────────── weir.invoice_lines ──► write off
//
// Compare does this once, and changes nothing. A Keeper does it for each new invoice, and again when items arrive.
//
// # Where things are
//
// This package has the steps of a round (round.go lists them), and what a person asks for (report.go, carry.go). The
// packages below it do the rest, and the comment of each has its rules and invariants:
//
//	feeds     what is read from a provider: lines, subscriptions, events and prices
//	verdict   what a line lacks, and why, as rules over plain values
//	store     weir.invoice_lines: results, decisions, and the items that carry usage
//	scope     the lane, its databases, and reading their items
//
// Those in internal join them. Each job is a step of a round:
//
//	compare   reads the items and windows of some lines, for their verdict
//	gaps      finds the usage that has no line
//	debts     reads what internal/billing/settle must know to decide about an account
//	confirm   confirms the items that a line proves
//
//	events    keeps what the provider's events say about subscriptions
//	progress  how far the rounds have come
//
// No job imports another, except that debts has an account compared and searched again.
//
// # A round
//
// A round reads, decides and writes. It compares new lines, adds up the usage without a line by term, and gives each
// account with an open difference to settle.Decide. In package settle, cause.go says what is billed after each kind of
// change, and obstacle.go what stops a carry. If a customer has two prices on a meter, its shared.go says how both are
// billed, and rivals.go in package debts which one is if they weren't meant. weir.releases tells which usage weir has held.
//
// # Invariants
//
//   - The items are read in one snapshot of each database, after the invoices. A round holds the lines of at most
//     100 customers at a time, and their items as totals.
//   - An account's usage = invoiced + written off + under way + undecided. While a line has more than its items
//     explain, that fails: the policy then only gives back, and what the customer owes waits for a person.
//   - Every time that decides anything is the database's or the provider's.
//
// # Failures
//
// If the provider refuses a request, or the requests are used up, the report has what was read until then, and says why
// it is incomplete; a Keeper continues there in its next round. An error of the database ends the comparison.
//
// A round saves its progress after each portion of customers, or less often if that is large, and pauses after five
// minutes. The next one reads the new items and invoices, and then continues there: at once, or after a crash when the
// turn has expired. Nothing is settled before all lines that are due are compared.
//
// If a database can't be reached within 10 seconds, or is a copy that isn't adopted, nothing is compared, carried or
// written off. The stored results stay, and the commands, weir doctor and weir status say "not compared" and name the
// database. Relays try again every minute, and ask the provider nothing until all databases answer.
//
// # What it doesn't see
//
//   - The plan that a subscription had before its present one. Usage from before it got a meter's price passes for
//     that of a free plan if there is any, unless a round has named it meanwhile.
//   - What a credit note is for, and usage that you billed by hand. Write the difference off.
//   - Invoices from more than 40 days before a relay first compared any, and those on a test clock. weir invoices reads
//     them with --since or --customer.
//   - Usage for a period that ended more than 80 days ago. The provider refuses it, so its item waits for a person.
//   - Other lanes, and databases that aren't listed. If two send to the same customer and meter, the line differs for
//     both.
//   - An item that was enqueued more than 35 days before its line's period. If it was sent, the line differs.
//
// # Cost
//
// Relays take turns. A round is due every four reconcile.interval, which is an hour by default, by the database's
// clock. weir run --once runs a round that is due. A copy of the database runs none until it is adopted.
//
// Requests come from reconcile.read_allowance, even if reconciling is off, and leave a fifth of it. These are Stripe's:
//
//   - New invoices take one request a round for every 100, or one a day if the lane has had no item for 40 days.
//   - A draft takes one when it is due. If it stays a draft, it takes ever fewer, down to one a week.
//   - A price is read once. An invoice with more than ten lines takes one more request for every 100.
//   - A line that differs takes two, once. Carrying it takes six to nine, for the preview and again for the
//     confirmation.
//   - A carry takes about 14 in the month until it is invoiced, to see whether its usage was reported again. One of
//     dropped usage takes one more a day.
//   - Finding usage without a line takes one a day for every 100 subscriptions, including ended ones, and every 100
//     events. With a standing policy, events are read in each round, and a change of price takes two more. With few
//     requests left, the subscriptions are listed less often. A sweep that is interrupted lists them again.
//   - A round with new customers or open questions lists the subscriptions and events too, if the requests that are left
//     would suffice for 4,000 such listings. In test mode, a customer who seems to have no subscription takes one more.
//   - A request for which the key lacks a permission is repeated every three minutes, and isn't deducted.
//
// A line is compared again from what is stored, without a request. A round reads the items of the customers that have a
// new invoice, late usage or an unsettled line. Once a day it reads those of all customers, for the lines that are
// unsettled or ended in the last 80 days. An index keeps it from reading the items of earlier years, except for a
// customer whose usage without a line is recent or unsettled. Usage that is on no line on purpose is added up over the
// last 80 days. If over a hundred customers have only equal lines, they take turns in seven such sweeps.
//
// A new invoice leaves a customer's earlier lines alone if they are all equal, and have no new items.
//
// The database adds up the items that were accepted in time. A round fetches the others: those that are late, unsent,
// negative, in the minute of a bound or on no line, and once those that a line confirms. With several databases it
// also fetches all that no window has made, and holds one connection to each.
//
// weir invoices without --customer or --invoice reads all items of the lane. That command's requests are deducted from
// the allowance if its role may write weir.reconcilers.
package invoice
