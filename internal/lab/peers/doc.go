// Peers compares weir with other ways to get a committed row to an HTTP API: River, watermill-sql and a plain poller.
// All do the same work in the same run, in turns, on one private Postgres and with one receiver. Peers is a separate
// module, so that weir doesn't depend on the other programs.
//
//	usage row + enqueue ── COMMIT ──> peer's process ── POST ──> receiver     latency
//	backlog ── COMMIT ──> peer's process ── nothing ──> recorded as done      drain
//	backlog ── COMMIT ──> peer's process ── POST ──> slow receiver ──> done   calls
//
// Each turn has its own database, which is dropped afterwards, and each peer its own process: weir runs as `weir run`,
// the libraries in a second process of this program. The times of commits, including the one that records the last item
// as done, are those of Postgres; the times of requests are those of the receiver.
//
// Package floor takes part too, as the bound of weir's design.
//
// With -counters it compares ways to add up raw usage instead.
//
// Peers differ in what they do for an item, so the figures show what a choice costs, not which peer is better. README.md
// says what each does and doesn't do.
package main
