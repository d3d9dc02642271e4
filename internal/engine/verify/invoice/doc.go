// Package invoice, for weir's own use, compares the metered lines of finalized invoices with a lane's items, keeps the
// results, and settles the differences. It compares quantities, and reads prices only so that a carry never
// overcharges.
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
// Compare does this once, and changes nothing. A Keeper does it for each new invoice, and again when items arrive. If the
// provider lists invoices only by customer, ByCustomer decides whom to ask about, and when.
//
// # A round
//
// round.run lists the steps, and the files are named after them. This package finds the debts, and
// internal/core/settle has the rules for what becomes of them.
//
//	read    round_*.go    who is due, how far the round has come, and how many requests it may make
//	        read_*.go     invoices, events and items; a stored line as a debt; its invoice and prices once more
//	        compare*.go   what each line lacks, and why
//	        gap_*.go      the usage that has no line
//	decide  decide_*.go   hand a debt to package settle, for the standing policy or for a person's preview
//	write   write_*.go    results, decisions, and the items that carry usage
//	        confirm.go    confirms the items that a line proves
//
// # Invariants
//
//   - Periods are matched by the minute. Usage in the minute of a bound counts for the later period, so that each item
//     counts once. If the provider cuts elsewhere, both lines differ, and say so.
//   - The items are read in one snapshot of each database, after the invoices. A round holds the lines of at most
//     100 customers at a time, and their items as totals.
//   - Of several databases, the first keeps the results and enqueues what is carried. Their items are merged by identity, so
//     that one which two of them have counts once. Without any of them, nothing is stored.
//   - A line is not compared if weir's number may be incomplete, or if the line may lack usage on purpose.
//   - A difference is settled if lacks = carried + written off. Comparing changes only the left side. The right side
//     changes in the transaction that enqueues the carried usage, and only if the line is as it was when that was planned.
//   - An account's usage = invoiced + written off + under way + undecided. While a line has more than its items
//     explain, that fails: the policy then only gives back, and what the customer owes waits for a person.
//   - A line that another invoice has replaced lacks nothing, so what was carried from it has to be taken back.
//   - A line belongs to the provider's id of its customer, and has the items of all that customer's aliases.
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
// # Usage without a subscription or a price
//
// It is owed if the application says that its tenant pays, and free if it says the opposite. Otherwise it is a debt with
// a question, until the seller has answered that its kind is free: see package free. Usage raises no question in its
// first hour, in a trial or a pause, or within an hour of the start or end of a subscription or a price. Raw usage that
// isn't sent has no line, so the same search leaves a note of it: see ledger.Part.NoteUnpriced.
//
// # Settling
//
// A round reads, decides and writes. It compares new lines, adds up the usage without a line by term, and gives each
// account with an open difference to settle.Decide. Before anything is carried or written off, it reads the invoice,
// the subscriptions and the prices again. weir.terms has what the provider's events have said about each subscription.
// In package settle, cause.go says what is billed after each kind of change, and obstacle.go what stops a carry.
//
// A carry is an ordinary item of the kind carry with the database's current time, so the next comparison expects it.
// Each tenant and set of dimensions gets an item for its own usage, and a meter that counts gets one for each event.
//
// A line that is left to the policy fails no check until weir.invoice_lines.policy_until. That moves on only while a
// round has a reason to wait, so a policy that has stopped working hides nothing for long.
//
// # Several databases
//
// Of a tenant who has moved, the level of the database with the latest usage counts. One identity with different
// amounts counts twice, and the one that the provider has dropped shows as rejected.
//
// If a database can't be reached within 10 seconds, or is a copy that isn't adopted, nothing is compared, carried or
// written off. The stored results stay, and the commands, weir doctor and weir status say "not compared" and name the
// database. Relays try again every minute, and ask the provider nothing until all databases answer.
//
// Carried usage is enqueued in the first database. You may reorder the list, or join databases that ran alone: each
// comparison reads what every database has carried or written off, and the next round moves unsettled lines into the
// first one. A database that ran alone may have written off another one's usage as more_at_provider. Such a write-off
// counts only up to the line's real difference. After a restore or failover of any listed database, earlier invoices
// are left to a person, since that database may have been the first.
//
// # Metronome
//
// A line is all that one usage invoice bills for a product: its tiers, groups, rates and commits are added up. It
// belongs to the customer's id, and has the items that name the id or any ingest alias. --customer takes either. Give
// it with --invoice too, or weir has to search all customers.
//
//   - If the product converts the quantity, the line is converted back to the meter's unit. A note has the invoice's
//     number.
//   - If the product rounds it, a difference of less than one step for each group and rate can't be seen. Nothing is
//     carried.
//   - If the product has pricing groups, nothing is carried, since the usage could get another group's price.
//   - If several metrics divide an event type by its properties, their products are one line, and nothing is carried. A
//     difference that the items don't explain is not compared.
//   - If a metric has SQL, several event types, or another aggregation, the line is not compared.
//   - A consolidated invoice isn't read, and a negative total is compared as it is shown.
//
// Quantities are floats there, so weir trusts 14 digits, and 9 decimals of the product's unit.
//
// Metronome doesn't say when it finalized an invoice. weir assumes 24 hours after the period's end. If your account has
// another grace period, differences are still exact, but their causes may be less_at_provider or "up to". carry_forward
// then leaves them to a person.
//
// Moving an alias moves its past usage, but changes no finalized invoice. So the earlier lines of both customers can
// differ. Write those differences off: the usage is already billed.
//
// If usage was already carried from an invoice that is then regenerated, it is now billed twice. weir lists that as
// regenerated, and weir invoices carry takes it back with a negative item in the current period. With carry_forward,
// relays do that by themselves. They notice it within a day for periods that ended in the last 80 days, and otherwise
// at the customer's next turn.
//
// Metronome lists invoices only by customer. Relays ask about the customers that the lane's items name, with three
// requests each, and read the products once in such a round:
//
//   - when they first see the customer, and when an invoice is due;
//   - daily, while the customer has an unsettled line or a recent carry. If the contracts have changed, the policy then
//     decides about that line again;
//   - in turn with the others: one customer every second round, and each at most daily. That finds void invoices, and
//     contracts that have ended early.
//
// With billing periods, that is about five requests for each customer and period, and 3,000 a month for the turns. The
// default reconcile.read_allowance is Stripe's limit. Raise it if you have more than a few hundred customers: turns are
// twice as fast while 16,000 requests are left, and so on.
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
