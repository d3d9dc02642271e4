// Package year simulates a healthy business, and checks its bills in cents, and that nobody is called without a reason.
//
// A run is identified by its seed and its Story. Tenants are free, sign up, have trials and declined payments, change
// prices with and without proration, pay yearly, pause, cancel, are deleted and return. Prices differ, and some include
// units. One account in four uses 30 times as much as the others. The application only records and corrects usage, and
// says who pays. The settings are those that weir init proposes; most seeds choose more of usage.unbilled, and one in eight none.
// Customers without a subscription are said to be free. Most sums and counts get an every between a second and a
// minute.
//
// Unless the story is plain, some sums are floats, some rows are dated ahead within their line, and some accounts are
// flushed just before a change. Relays pack items after two days, and late rows and corrections follow.
// One such seed in four sets reconcile.requests_per_hour. All others confirm at the default pace.
//
// Such a story also has about half of the operator's slips: see Slip. They change nothing of what a customer owes, and
// need a person only to end the levels of a meter that has left, to dismiss rows that are restored after 36 days, or to
// take back settings that weir doubts. Customers also buy an add-on, let an old plan run out beside a new one, or
// subscribe anew while their old subscription is unpaid. Only the add-on needs an answer. The application has the
// innocent habits of habits.go, of which only a rolled-back setting needs one.
//
// The plan is authoritative for what is owed, and the sandbox for what was billed. The model shares no code with weir.
//
//	plan ─▶ Postgres ◀─▶ weir run --once ─▶ sandbox ─▶ finalized lines ─┐
//	  └─────────────────────▶ model ────────────────────────────────────┴─▶ judge ◀─ weir doctor, weir.settlements
//
// When weir doctor fails in the evening, a person settles what weir invoices late lists, with previewed commands.
// Refunds are paid outside the provider.
//
// Time jumps, as in package invoices. Subscriptions begin, renew and change at three moments of each month or week.
// weir runs around each moment, and every evening. So a running relay's timers aren't tested.
//
// # What is checked
//
//   - Each run succeeds.
//   - No invoice costs more than its own usage, and what earlier ones lack would have cost on them. Usage that was written
//     off excuses no other invoice.
//   - No customer pays more cents for a meter than the model, after the refunds that weir has listed.
//   - Each unit is invoiced, free, written off or listed, and only one of these.
//   - A line has all usage that a run could send in time, and none that is free or of a later period.
//   - Nothing is written off that was in time, or that an open line could take at no higher rate.
//   - The policy keeps to its limit and the seller's amount, and waives no period unasked that was simply left without an invoice. It writes
//     off no credit, and calls free only what a price includes.
//   - weir doctor fails only for a refund, if what no line can take exceeds that amount, and the limit or a bill's
//     remainder, or if the seller has chosen to be asked. The stage's clock and autovacuum don't count.
//   - No item waits for a person at the end.
//   - Some items are packed.
//   - With a Mistake, weir doctor passes until it is made, and names it within a day of the evidence.
//
// Metronome has no trials, pauses, payments or deletions here, and an upgrade replaces the contract. At Stripe, the
// invoice item of a removed price always shows that price.
//
// # Failure
//
// A seed goes on after a finding. It leaves a file with its story, weir's log, and the rows, items and lines of each
// wrong bill.
package year
