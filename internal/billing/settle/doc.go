// Package settle decides what becomes of usage that no invoice bills. It has no database, provider or clock: package
// invoice reads the facts, calls Decide, and writes the decisions down.
//
// Its priorities are, in this order: never overcharge; lose nothing in silence; call nobody.
//
// # Words
//
//   - An account is one customer's meter. A line is what one invoice bills for it at one price.
//   - A term is a time in which a subscription has one price for the meter. A gap is a term's usage that has no line.
//   - A debt is what a finalized line lacks, or a gap that is owed. A negative debt is a credit: the customer is owed it.
//   - A debt's own line is the one that should have billed it. The open line is the one that bills usage now.
//   - To carry a debt is to send it again with today's time, so that the open line bills it.
//   - Usage is free if it would have cost nothing on its own line, and waived if the seller gives up money for it.
//     Both are written off.
//
// Amounts are units of usage. Costs are in the currency's smallest unit, before tax.
//
// # The way of a debt
//
//	History ──Place──► cause and term ──Survey──► gaps ─┐              ┌─► decisions: free, carried, waived
//	                                 what lines lack ───┴─► Decide ────┤
//	                                          prices ────► (Bound)     └─► verdicts: wait, or ask a person
//
//	history.go   why some usage has no line: its cause
//	cause.go     what each cause allows; docs/billing/invoices.md has the usual ones
//	gap.go       adds such usage up by term, and period.go has a period owe its peak or level only once
//	obstacle.go  all else that speaks against a carry
//	surplus.go   usage that the application may have reported again itself
//	decide.go    the policy, in four steps; preview.go is the same for a person
//	choice.go    the seller's standing answer for a cause
//	shared.go    a carry that two prices would bill
//	remainder.go what the limit for write-offs covers
//	bound.go     how much of a debt is free, and how much the open line may bill
//	proceeds.go  what a carry has brought in; it decides nothing
//	held.go      usage that is late because weir has held it
//	refund.go    a credit that no line can take
//	reversal.go  when a decision is taken back; amends.go, when an invoiced carry has cost too much
//
// For example, a plan includes 1,000 units, and each further one costs 1 cent. March has billed 800, and 700 more come
// late. 200 of them are free. The other 500 would have cost 500 cents, and can cost no more in April, so they are
// carried. If April's price were 2 cents, none would be carried: the policy would wait until April's last day, and then
// write off the 500 if they are only a remainder and within its limit, or else ask a person.
//
// # Invariants
//
//   - A billing period owes the aggregate of its usage once, however many terms divide it.
//   - A debt = carried + written off + undecided. What is undecided waits for the policy or for a person.
//   - Decisions are only added. One is reversed only if its debt shrinks, or if a carry loses its grounds before it is
//     invoiced.
//   - The cause decides what the policy may do. An unknown term is never free or carried.
//   - Without the seller's choice for its cause, no usage is waived that the provider had in time.
//   - Usage that is late because weir has held it is never waived by the policy.
//   - The most that a carry can add to the open line <= what it and the free usage would have added to their own. A
//     price that rounds to packs may exceed that by one pack for the whole line. A credit is the mirror image.
//   - If a correction then puts that line into another tier, the customer is owed what the carry has cost beyond that.
//   - What the customer is owed is credited or reported for a refund, never both, and never written off.
//   - Deciding again, with the same facts, decides nothing.
package settle
