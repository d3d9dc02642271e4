// Package schedule, for weir's own use, decides which items a lane claims next, and how many.
//
//	queue, flow := schedule.NewQueue(schedule.QueueBound), schedule.NewFlow(limits)
//	queue.Wake(schedule.Wake{ID: 7})              // the log has shown a new item
//	flow.Advance(time.Now())
//	permit := flow.Room(time.Now())               // how many may be claimed
//	wakes := queue.Take(permit.Items, time.Now()) // which ones
//
// Queue has the ids of items that the log or a timer has woken, and knows if the whole table has to be swept. Flow
// limits the calls: it learns from each one how many the provider can take, whether it works, and for which customers
// it fails.
//
// The package has no clock, starts no goroutine and does no I/O. It gets the time, and what the database and the
// provider have replied, as arguments. So a test can try every decision, in any order.
//
// # Invariants
//
//   - An id that was put into a queue stays there until its row has been seen, or a sweep is pending that will find it.
//   - A sweep is complete only if no transaction that was running when it was requested can still hide rows.
//   - Memory is bounded, whatever the backlog: if the wakes don't fit, they become a sweep.
//
// # Bursts and bulks
//
// A new item doesn't wait for a backlog, or for a stream that is behind the WAL, as during a batch job. The relay then
// reads the newest rows from the table every few milliseconds. After a quiet time, it takes up to a second to notice.
//
// If more items are due than a lane may send, their customers take turns. So a new customer's item waits at most for
// one item of each customer and meter in a bulk, and not for the bulk. Behind 10,000 of them that is 10 seconds at
// Stripe's rate, so the newest items get a share of the turns, and an occasional one waits only for a few calls. In an
// ordered lane a turn may have several items of a key.
//
// # Pacing
//
// README.md has the rules. A Flow keeps these parts under one lock:
//
//	limit.go      how many calls at once: additive increase, multiplicative decrease
//	gate.go       whether the lane sends, probes or waits
//	failures.go   which items and customers keep failing
//	hanging.go    which calls to a billing provider end early
//
// learn.go judges each call for all of them. Judge a change by TestPopulation, on seeds that you haven't looked at.
//
// When calls fail, weir can't know whether the provider is down or fails for some customers, so it treats both alike.
// Customers that haven't failed go first, the newest of them first. One that has failed waits until every other waiting
// customer was tried. For destinations without customers, the tenant counts as the customer.
//
// If new failing customers arrive in more than about two transactions a second, and no other calls succeed, a good
// customer among them may have to wait for its turn.
package schedule
