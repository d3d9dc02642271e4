// Package attach makes a table of the application's a source of usage, and ends that again. It is part of the engine:
// its API may change in any release.
//
// It writes SQL that a person may read, keep among the application's migrations, and run. Apply runs the same text:
//
//	the table ── weir_xact: the transaction of each new row ── weir.source_NAME: the columns of weir.usage ──> cuts
//
// # Invariants
//
//   - A row counts if it was committed after the table was attached, and none counts twice.
//   - weir reads a row once, when the cursor passes its weir_xact. The triggers of weir.guard record each write that this
//     misses in weir.escaped_rows, and the cursor doesn't move while the view hides a table's rows.
//   - Each statement that adds or removes uncounted rows leaves a tally. A pass that finds fewer rows reports them lost.
//   - The triggers take no subtransaction's id, and note only the columns that billing needs.
//   - No statement makes the application wait for more than lockTimeout.
//   - The catalogs say how far a table is attached. So after a failure the next call goes on from there.
package attach
