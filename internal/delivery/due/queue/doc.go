// Package queue has the ids of a lane's items that may be due, and says in which order they go. Package due holds one
// for each lane, and is the only one that fills and empties it.
//
//	q := queue.New(queue.Bound)
//	q.Wake(queue.Wake{ID: 7})       // the WAL has shown a new item
//	wakes := q.Take(10, time.Now()) // what to claim
//
// The package has no clock, starts no goroutine and does no I/O. It gets the time, and what the database has replied, as
// arguments. So a test can try every decision, in any order.
//
// # Invariants
//
//   - An id that was put into a queue stays there until its row has been seen, or a sweep is pending that will find it.
//   - A sweep is complete only if no transaction that was running when it was requested can still hide rows.
//   - Memory is bounded, whatever the backlog: if the wakes don't fit, they become a sweep.
//
// # Turns
//
// If more items are due than a lane may send, their customers take turns. So a new customer's item waits at most for
// one item of each customer and meter in a bulk, and not for the bulk. Behind 10,000 of them that is 10 seconds at
// Stripe's rate, so the newest items get a share of the turns, and an occasional one waits only for a few calls. In an
// ordered lane a turn may have several items of a key.
//
// A webhook's tenant may have any number of keys. So there the tenants take turns, and each gives its turn to its keys by
// the same rules.
//
// When calls fail, weir can't know whether the provider is down or fails for some customers, so it treats both alike.
// Customers that haven't failed go first, the newest of them first. One that has failed waits until every other waiting
// customer was tried. For destinations without customers, the tenant counts as the customer.
//
// If new failing customers arrive in more than about two transactions a second, and no other calls succeed, a good
// customer among them may have to wait for its turn.
package queue
