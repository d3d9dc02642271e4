// Package admin has what the commands share with the console and the relay: lists of items, the actions on them, and
// the overview of weir's health. It returns values and prints nothing. What only one feature needs is in its package.
//
// Every change has a preview first, as package action describes. Items that have changed since the preview stay as they
// are, or nothing is done at all.
//
// # Filters and exports
//
// weir list and the actions take the same filters. --filter takes them from the address of the console's queue.
//
//   - In a large table, add --state pending,leased or --attention: only those items have an index. Filters on the
//     payload search 100,000 items for each page.
//   - --payload-has compares a value as text. --payload-contains works like Postgres's @>, so "1" is not 1.
//   - weir list --attention --format csv exports all pages. Times are UTC, control characters are replaced, and text
//     that looks like a formula gets a leading apostrophe.
//
// # Actions
//
//  1. Preview. It counts what would change by lane, meter and customer, and names what it skips. If items would be
//     sent, it says whether that can bill twice, whether it is in time for the invoice, and how long it takes. A
//     requeue also checks whether the cause is gone, using the command's own settings and asking Stripe.
//  2. Confirm within 10 minutes, with the preview's token and a reason of 3 to 500 characters. The token stands for
//     exactly the items shown, and any operator can use it, in a shell or in the console. In a script, --count 412
//     refuses any other number of items.
//  3. weir changes 1,000 items in each transaction. It skips and names items that have changed since the preview, also
//     across a failover. If it is interrupted, repeat the command within an hour of the preview. Repeating a finished
//     command only shows its result again.
//  4. The record says who previewed, who confirmed and why: see weir operations, or weir show ID for one item.
//
// weir assumes that the provider may have an item if an attempt may have arrived, if another copy of the database may
// have sent it, or if a person has rejected it without evidence. abandon, requeue, show and the console then warn you.
// Replacing such an item needs --may-bill-twice, and so does sending it once the provider may have forgotten its
// identifier.
//
// A standing hold without --lane covers all lanes. A requeue leaves its items alone, and a tenant's move takes it
// along.
//
//   - An item isn't held if a relay is sending it as the hold begins, or if its transaction was open then. If such an
//     item is pending afterwards, repeat the command.
//
// Triggers maintain the queue in weir.attention. If you have copied or changed weir.deliveries with triggers off, run
// SELECT weir.refresh_attention() as the owner.
//
// # Several databases
//
// A problem that several databases share is printed once, for the first of them, followed by the labels of the others.
// JSON leaves nothing out: each finding of doctor has a field database, unless it concerns the settings or a provider.
// The other commands print {"databases": [{"database": LABEL, "result": …}]}, with "error" and "fix" instead of
// "result" where they failed. With --database, all output has the shape that it has without a list.
package admin
