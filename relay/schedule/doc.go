// Package schedule decides which items a lane claims next, and how many. It is part of weir's engine and may change in
// any release.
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
// A lane uses its full concurrency and rate from the first item on. Unless you set concurrency, a Stripe or webhook
// lane adds calls until it reaches its rate, up to 1,024. Every lane makes fewer calls at once if the provider asks for
// that, or if responses take twice as long as they did, and then raises the number again slowly. If fewer calls are no
// faster, it returns to the earlier number at once.
//
// A new item doesn't wait for a backlog, or for a stream that is behind the WAL, as during a batch job. The relay then
// reads the newest rows from the table every few milliseconds. After a quiet time, it takes up to a second to notice.
//
// If more items are due than a lane may send, their customers take turns. So a new customer's item waits for one item
// of each customer in a bulk, and not for the bulk: that is short behind ten customers, and 10 seconds behind 10,000 at
// Stripe's rate. In an ordered lane it may wait for several items of each key.
//
// # When the provider fails
//
// When calls fail, weir can't know whether the provider is down or fails for some customers, so it treats both alike.
// Customers that haven't failed go first, the newest of them first. A customer that has failed waits until every other
// waiting customer was tried. For destinations without customers, the item's tenant counts as its customer.
//
//   - If five customers fail and no call has worked for a second, the lane pauses. It sends three or four probes a
//     second, which use no attempts. The first probe that works ends the pause. Too many calls may have caused the
//     outage, so the lane then begins with 16 at once, and doubles that in each round trip.
//   - A customer that fails three times in a row while the lane isn't paused is isolated. Its items stay pending. weir
//     tries one of them at growing intervals: up to 5 minutes, or up to 5 seconds if no other customer succeeds either.
//   - If all calls in flight hang, weir gives up some of them to make room. This needs a concurrency of 3 or more.
//   - After a 429 with Retry-After, that customer waits as long as asked, and the others for at most half a minute,
//     unless they are refused too.
//
// The lane chooses among up to 131,072 due items. If new failing customers arrive in more than about two transactions a
// second, and no other calls succeed, a good customer among them may have to wait for its turn.
package schedule
