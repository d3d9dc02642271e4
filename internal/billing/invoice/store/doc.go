// Package store keeps weir.invoice_lines: the latest result of each line and of each gap, which is usage without a
// line, and what was decided about it. It asks the provider nothing, and decides nothing.
//
//	results.go, gaps.go          write results
//	settlement.go, decisions.go  plan a decision, and record it
//	carries.go                   makes the items that carry usage
//	accounts.go, debts.go        read an account's lines, and turn each into a settle.Debt
//	stored.go, summary.go        list and count lines; questions.go has those that wait for the seller's answer
//
// # Invariants
//
//   - A difference is settled if lacks = carried + written off. Comparing changes only the left side. The right side
//     changes in the transaction that enqueues the carried usage, and only if the line is as it was when that was planned.
//
// # Carries and the policy
//
// A carry is an ordinary item of the kind carry with the database's current time, so the next comparison expects it.
// Each tenant and set of dimensions gets an item for its own usage, and a meter that counts gets one for each event.
//
// A line that is left to the policy fails no check until weir.invoice_lines.policy_until. That moves on only while a
// round has a reason to wait, so a policy that has stopped working hides nothing for long.
//
// # Several databases
//
// The first database keeps the results. Without any of them, nothing is stored.
//
// Carried usage is enqueued in the first database. You may reorder the list, or join databases that ran alone: each
// comparison reads what every database has carried or written off, and the next round moves unsettled lines into the
// first one. A database that ran alone may have written off another one's usage as more_at_provider. Such a write-off
// counts only up to the line's real difference. After a restore or failover of any listed database, earlier invoices
// are left to a person, since that database may have been the first.
package store
