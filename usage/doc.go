// Package usage is the package that a Go producer imports to record raw usage: a row for each thing that happens, in
// the transaction in which it happens. weir counts the rows and bills the sums.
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
// If a commit fails with the connection, it may have happened. Record events that you would then record again with an
// ID.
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
// HTTP events of a meter with a value_field have no key, so each series then has one level.
//
// A window gets its total when it ends, and then becomes an item like a window of "sum". Its items are dated at its
// start. A window also gets its total so far on a flush, and as often as "every" says. Two minutes before a billing
// period or a price ends, weir bills the time up to that end; a change in those minutes is corrected by a difference.
// After an outage, relays make the windows that have passed.
//
// Totals have 9 decimals, and rounding doesn't add up. A series' items between two edges add up to the exact level ×
// time, rounded once. So a level of 1 for 20 minutes, in three different hours, bills 0.333333333, 0.333333334 and
// 0.333333333.
//
// If an edge is learnt or inserted late, weir splits the window, and each side sends its difference. If that edge lies
// in the first minute of a window that was sent, the provider may bill the window on either side, and the comparison of
// invoices reports across_bound.
//
// weir computes the windows from a late level's time on again, and sends the differences. That may also move the last
// decimal of later windows in the period.
//
// # Usage so far
//
// weir.usage_so_far returns a total that depends on the aggregate:
//
//   - For "sum" or "count", it is that of all rows dated in the period.
//   - For "max" or "unique", it is the sum of each series' highest value, or number of keys.
//   - For "last", it is the sum of each series' latest level, also from an earlier period.
//   - For time_weighted, it is level × time until now. In the period's last two minutes, until its end.
//
// Held and written-off usage is included; items that you enqueue yourself aren't. If an edge comes after a window has
// counted usage on both sides, all of it counts for the earlier period until weir splits the window.
//
// A call reads the tenant's windows of the period, and the rows of all tenants that aren't counted yet. So it gets
// slower with each series of the tenant, with the rate of rows, and with the backlog while no relay runs: set a
// statement_timeout, and decide what your cap does then. Windows that aren't in Postgres' cache cost a read from disk
// each. After a change of price, "unique" also reads the period's keys.
//
// The view weir.usage_hourly has the totals by hour. An hour in which the billing period or the price changes has a row
// for each side; from_at is when that side begins. For "last", take each series' latest total instead of the sum.
// Totals of "max" and "unique" are in weir.windows. A time-weighted meter's window gets its total when it ends. To read
// the view, a role needs only USAGE on the schema and SELECT on the view. Its hours are those of UTC: for days in a
// zone such as Asia/Kolkata, use GET /v1/usage.
//
// # Thresholds
//
//   - If a correction takes usage below a step, and it rises again, there is no second item.
//   - If you raise the limit, 80 % of the new limit is a new step.
//   - If you lower it below the usage, or add a threshold, the steps that are already reached get their items, without
//     new usage.
//   - If you go back to an earlier limit, its steps that had an item get none again.
//   - If late usage takes a past period to a step, it gets its item, with that period's "begins". A limit that you set
//     or changed after the period's end doesn't apply to it.
//   - If an edge is learnt late, or moves, a step stays used up in the period that has the latest usage behind its
//     item.
//   - If a level of "last" stays above a step, it gets an item in each period in which a level is reported or repeated.
//   - If a time_weighted meter reaches a step, the item comes with the meter's next window, or after "every".
//   - If a snapshot stays open for long, the item is up to a minute late.
//   - If you change a row for all tenants, or many rows, each pass spends a quarter of a second on them, until all are
//     compared.
//
// A threshold never stops counting. weir doctor fails if its meter is unknown, if its lane is unknown or bills, or if
// the database refuses its item. The items of an unknown lane wait for it, and a refused one is tried again every
// minute.
//
// If a tenant has usage in several databases, one of those enqueues its items: the first in the list that has a row for
// that tenant, or else the first with a row for all. A relay of the first database tells it the others' sums and
// counts, for 2,000 periods of tenants every 3 seconds. So the item can be minutes late, and waits while any database
// is down. Until the comparison has found a tenant, two databases that each reach a step alone both send its item,
// under one identifier. A tenant that is held in two databases gets its items of other aggregates after its move.
//
// Totals are added only for one period. So a database enqueues nothing while another has edges that give the tenant a
// different period, unless the tenant has left that one. Move the tenant, or insert the same edges into both. Until
// then, another database's window that has usage on both sides of an edge counts for neither period.
package usage
