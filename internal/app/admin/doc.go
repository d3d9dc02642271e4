// Package admin has what the commands share with the console and the relay: lists of items, the actions on them, and
// the overview of weir's health. It returns values and prints nothing. What only one feature needs is in its package.
//
// Every change has a preview first, as package action describes. Items that have changed since the preview stay as they
// are, or nothing is done at all.
//
// # Filters and exports
//
//   - In a large table, add --state pending,leased or --attention: only those items have an index. Filters on the
//     payload search 100,000 items for each page.
//   - --payload-has finds a whole value, also in an array or below a key such as buyer.email. A number finds that number
//     and its text, with any trailing zeros; a value in double quotes finds only that text. --payload-contains works
//     like Postgres's @>, so "1" is not 1.
//   - In CSV, times are UTC, control characters are replaced, and text that looks like a formula gets a leading
//     apostrophe.
//
// # Actions
//
//  1. Preview. That of a requeue also checks whether the cause is gone, using the command's own settings and asking
//     Stripe.
//  2. Confirm, with the preview's token and a reason of 3 to 500 characters. The token stands for exactly the items
//     shown, and any operator can use it, in a shell or in the console.
//  3. weir changes 1,000 items in each transaction. It skips and names items that have changed since the preview, also
//     across a failover. Repeating a finished command only shows its result again.
//
// weir assumes that the provider may have an item if an attempt may have arrived, if another copy of the database may
// have sent it, or if a person has rejected it without evidence.
//
// A rejected item stays rejected: replace abandons it and enqueues a copy, in one transaction. In a lane that bills, it
// refuses usage that is written off, and needs --may-bill-twice if a later item looks like a repeat of it.
//
// A standing hold without --lane covers all lanes. A requeue leaves its items alone, and a tenant's move takes it
// along. An item isn't held if a relay is sending it as the hold begins, or if its transaction was open then. If such
// an item is pending afterwards, repeat the command.
//
// Triggers maintain the queue in weir.attention. If you have copied or changed weir.deliveries with triggers off, run
// SELECT weir.refresh_attention() as the owner.
//
// # Several databases
//
// In JSON, each finding of doctor has a field database, unless it concerns the settings or a provider. The other
// commands print {"databases": [{"database": LABEL, "result": …}]}, with "error" and "fix" instead of "result" where
// they failed. With --database, all output has the shape that it has without a list.
package admin
