// Package monitor keeps in the database what relays do, so that the console and weir top need neither Prometheus nor a
// way to the relays, and reads it for them.
//
//	a relay's status ── Recorder ──▶ weir.reports, weir.rollups, weir.events ──┐
//	                                                                           ├──▶ the Read functions
//	windows, problems ─ Auditor ───▶ weir.audits, weir.ledger ─────────────────┘
//
// # Invariants
//
//   - No delivery depends on these tables. The package changes no others, and locks none of their rows.
//   - A Recorder whose relay is idle runs no statement.
//   - An audit is a machine.Scan: one relay makes it, and then all rest. It reads what has changed, and a fixed slice of
//     the rest: see Progress.
//   - A read is one statement, and finds items and windows only by index.
//   - What isn't known is nil: never 0, and never the last value.
//
// # Failure
//
// What can't be written is logged once, and goes with the next write. So a rollup has the work of a few seconds twice
// if the response to a write is lost, and lacks it if the relay is killed. Rollups are for charts, not for bills.
package monitor
