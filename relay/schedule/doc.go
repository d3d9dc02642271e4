// Package schedule, for weir's own use, decides which items a lane claims next, and how many.
//
//	queue, flow := schedule.NewQueue(schedule.QueueBound, false), schedule.NewFlow(limits)
//	queue.Wake(schedule.Wake{ID: 7})              // the log has shown a new item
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
// If more items are due than a lane may send, their customers take turns. So a new customer's item waits for one item
// of each customer in a bulk, and not for the bulk: that is short behind ten customers, and 10 seconds behind 10,000 at
// Stripe's rate. In an ordered lane it may wait for several items of each key.
//
// # When the provider is slow
//
// A lane has no more calls in flight than its provider answers in a fifth of the timeout, so that they don't time out in
// the provider's queue: see capacity. While no call gets a response, further ones begin at growing intervals: see
// silence.go. Once they time out, a receiver that may be small gets one call at a time, after pauses that double: see
// backoff. After a batch has timed out, batches are half as large.
//
// # When the provider fails
//
// When calls fail, weir can't know whether the provider is down or fails for some customers, so it treats both alike.
// Customers that haven't failed go first, the newest of them first. One that has failed waits until every other waiting
// customer was tried. For destinations without customers, the tenant counts as the customer. The types breaker,
// isolation and limiter pause the lane, hold back single customers, and set the number of calls. If all calls in flight
// hang, a lane with a concurrency of 3 or more gives up some of them to make room. quiet_outage.go says how a lane with
// few items tells an outage from an item that fails by itself.
//
// If new failing customers arrive in more than about two transactions a second, and no other calls succeed, a good
// customer among them may have to wait for its turn.
package schedule
