// Package settle decides what becomes of usage that no invoice bills. It has no database, provider or clock.
//
// An account is one customer's meter. Its debts are what a finalized line lacks, and the gaps: the usage of one term
// that has no line. A line is named by its invoice. A gap keeps its name once something is decided about it.
//
//	History ──Place──► cause and term ──Survey──► gaps ─┐              ┌─► decisions: free, carried, waived
//	                                 what lines lack ───┴─► Decide ────┤
//	                                          prices ────► (Bound)     └─► verdicts: wait, or ask a person
//
// Its priorities are, in this order: never overcharge; lose nothing in silence; call nobody.
//
// # Invariants
//
//   - A billing period owes the aggregate of its usage once, however many terms divide it.
//   - A debt = carried + written off + undecided. What is undecided waits for the policy or for a person.
//   - Decisions are only added. One is reversed only if its debt shrinks, or if a carry loses its grounds before it is
//     invoiced.
//   - The cause decides what the policy may do: see the table in cause.go. An unknown term is never free or carried.
//   - The most that a carry can add to the open line <= what it and the free usage would have added to their own. A
//     price that rounds to packs may exceed that by one pack for the whole line. A credit is the mirror image.
//   - If a correction then puts that line into another tier, the customer is owed what the carry has cost beyond that.
//   - What the customer is owed is credited or reported, and never written off.
//   - Deciding again, with the same facts, decides nothing.
//
// Costs are in the currency's smallest unit, before tax. weir reads prices only for this bound, and sets none.
package settle
