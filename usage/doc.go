// Package usage, for applications, records raw usage, a row for each thing that happens, in the transaction in which it
// happens. weir counts the rows and bills the sums.
//
// To send single billable facts instead, use package outbox.
//
// The database is authoritative for what happened; this package keeps no state.
//
//	BEGIN ── the producer's own writes ── Record ── COMMIT ──> weir counts it
//	                                        └────── ROLLBACK ──> it never happened
//
// # Invariants
//
//   - An event that is recorded in a transaction counts if that commits, and counts once.
//   - If an event has an ID, it counts once in all transactions, however often it is recorded.
//   - Values reach Postgres with every digit.
//
// # Failures
//
// Record and Copy work within the given transaction. They never begin, commit or roll one back.
//
// If a commit fails with the connection, it may have happened: give events an ID if you would record them again.
//
// If two transactions record an event with the same ID at once, the second waits until the first has ended. With
// isolation level REPEATABLE READ or SERIALIZABLE, the second may then fail with SQLSTATE 40001: repeat the whole
// transaction.
//
// # Privileges
//
// The producer's role needs USAGE on schema weir and INSERT on the columns tenant_key, meter, value, at, dimensions and
// key of weir.usage, and for events with an ID, EXECUTE on the function weir.record_events.
//
// # Time-weighted meters
//
// A window gets its total when it ends, on a flush, and as often as "every" says. An item is dated at the end of the
// time that it bills. Two minutes before a billing period or a price ends, weir bills the time up to that end. A late
// level or edge has the windows computed again, and the differences sent.
//
// Totals have 9 decimals. A series' items between two edges add up to the exact level × time, rounded once. So a level
// of 1 for 20 minutes, in three different hours, bills 0.333333333, 0.333333334 and 0.333333333.
//
// # Usage so far
//
// weir.usage_so_far includes held and written-off usage, but no items that you enqueue yourself. In a period's last two
// minutes, it has a time-weighted meter's total up to the end. If an edge comes after a window has counted usage on
// both sides, all of it counts for the earlier period until weir splits the window.
//
// A call gets slower with each series of the tenant. After a change of price, "unique" also reads the period's keys.
//
// The view weir.usage_hourly has the totals by hour. An hour in which the billing period or the price changes has a row
// for each side; from_at is when that side begins. For "last", take each series' latest total instead of the sum.
// Totals of "max" and "unique" are in weir.windows. Its hours are those of UTC: for days in a zone such as
// Asia/Kolkata, use GET /v1/usage.
//
// # Thresholds
//
// A limit's step has one item in a period, even if the usage falls and rises again, or an earlier limit returns. A new
// limit has new steps, and those that are already reached get their items without new usage.
//
//   - Late usage can take a past period to a step, but not by a limit that was set or changed after the period's end.
//   - If an edge is learnt late, or moves, a step stays used up in the period that has the latest usage behind its
//     item.
//   - A level of "last" gets an item in each period in which it is reported or repeated above a step.
//   - The item of a time_weighted meter comes with its next window, or after "every". Any item is up to a minute late
//     while a snapshot stays open, and later after a change for many tenants: each pass spends a quarter of a second on
//     those.
//
// If a tenant has usage in several databases, one enqueues its items: the first in the list that has a row for that
// tenant, or else the first with a row for all. A relay of the first database tells it the others' sums and counts, for
// 2,000 periods of tenants every 3 seconds. So the item can be minutes late. It waits while any database is down, while
// the tenant is held in two, and while one that the tenant hasn't left has edges that give it another period. Until the
// comparison has found a tenant, two databases may both send an item, under one identifier.
package usage
