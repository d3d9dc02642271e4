// Package year simulates a healthy business, and checks that its bills are right and that nobody is called.
//
// A run is identified by its seed and its Story. Tenants are free, sign up, have trials and declined payments, upgrade,
// cancel, are deleted and return. The application only records usage and says who pays: it announces nothing, never
// flushes, and has no operator. The plan is authoritative for what is owed, and the sandbox for what was billed. The
// model shares no code with weir, and takes from it only the sums that it has written off.
//
//	plan ─▶ Postgres ◀─▶ weir run --once ─▶ sandbox ─▶ finalized lines ─┐
//	  └─────────────────────▶ model ────────────────────────────────────┴─▶ judge ◀─ weir doctor, write-offs
//
// Time jumps, as in package invoices. Subscriptions begin, renew and change at three moments of each month or week.
// weir runs around each moment, and every evening. So a running relay's timers aren't tested.
//
// # What is checked
//
//   - Each run succeeds, and weir doctor passes every evening, apart from the stage's clock and autovacuum.
//   - For each customer and meter, invoiced plus written off equals the model.
//   - A line has all usage that a run could send in time, and none that is free or of a later period.
//   - Nothing is written off that was in time, or that could be carried to an open line.
//   - No item waits for a person at the end.
//   - With a Mistake, weir doctor passes until it is made, and names it within a day of the evidence.
//
// Metronome has no trials, payments or deletions here, and an upgrade replaces the contract. At Stripe, the invoice
// item of a removed price always shows that price.
//
// # Failure
//
// A seed goes on after a finding. It leaves a file with its story, weir's log, and the rows, items and lines of each
// wrong bill.
package year
