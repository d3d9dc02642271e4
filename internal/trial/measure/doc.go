// Package measure has the measurements of weir bench. They run weir as people do: `weir run` as a separate process,
// against a real Postgres.
//
//	soak    a load over time: how long items wait, what was lost, and what was billed twice
//	memory  a relay's memory, which should not depend on the backlog
//	years   the pages that an idle relay reads, with one year of history and with ten
//
// Producers are an open loop: each item has its intended time, and late ones count too. The sandbox decides when a
// request arrived, and Postgres when a transaction committed. Both run on this machine, so they share a clock.
package measure
