// Package payers copies the application's view of who pays into weir.customers.
//
//	view ──Mirror──▶ weir.customers ──trigger──▶ weir.payers ◀── subscriptions (package periods)
//	                                                  │
//	                                             weir.payer() ──▶ weir.address()
//
// The SQL function weir.payer alone says who pays for usage. An aggregation pass leaves a window unsent if nobody pays
// for its earliest usage, and windows end where the answer may change. Nothing is discarded: if a payer turns up later,
// the window is due again.
//
// # Rules
//
//   - A change holds from the second in which it reaches weir.customers.
//   - A payer's row reaches back to the start of the subscription, except for a time for which the application has
//     turned off paying, or a meter, in the middle of a subscription, or in which the tenant had another subscriber.
//   - While no row of a lane says more than a customer, no usage is free. A tenant's earlier customer keeps the usage of
//     its time there too, unless it had no subscription then.
//   - A free tenant that joins another tenant's customer pays only from then on, if both are in one database.
//   - With paying = true, usage is sent without a subscription too. It counts as free after all if the row was at most
//     a day ahead of a subscription's start, or behind its end.
//   - A window across a subscription's start that can't be divided is billed whole, and the comparison reports that.
//   - If weir can't read a lane's subscriptions, a row with a customer pays for as long as it holds.
//   - A view without the column exporter holds for each lane that has meters.
//   - A row that somebody has inserted into weir.customers stays, unless the view has the tenant and the row names no
//     other customer. The view then takes it over.
//
// A view of 10,000 rows or more is read once a minute, and sooner after a write. Edits of its copy are undone within
// an hour, and a free tenant's new name may take as long.
//
// # Failure
//
// While the view can't be read, the copy holds, and the usage of new tenants is held. A tenant whose rows contradict
// each other keeps its copy too. weir doctor reports both. A tenant that the view loses is unknown: its later usage is
// held, and is billed when the row is back.
package payers
