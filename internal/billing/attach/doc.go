// Package attach makes a table of the application's a source of usage, and ends that again.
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
//
// # Views and marks
//
// One view counts all meters of one command. A meter that is added later gets another source, which shares the table's
// marks and its condition for final rows. A view that passes on its table's weir_xact can be attached too.
//
// A row without a tenant, a meter, a time or a valid value is held as "invalid". If the view fails for a row, all rows
// of its transaction wait. Other rows are counted, as long as at most 1,000 transactions wait. A flush waits for
// neither.
//
// weir reads no row with the mark 0 (not to be billed, unless by --since), 1 (not final yet) or 2 (billed, but has lost
// its mark).
//
// The condition for final rows may use the row's columns, except generated ones, and immutable functions that raise no
// errors. It and the view run with the rights of the schema's owner. A trigger of yours that sets its columns needs a
// name that sorts before weir_. The update that completes a row isn't HOT, and may fail more SERIALIZABLE transactions.
//
// # Escaped rows
//
// A note has the row's key, and the whole of each column that weir's views read. weir.bill_escaped says how it is
// billed, and weir.harmless_notes which notes raise nothing. Other rows are counted meanwhile, except behind a
// "renewed" one, which can't be dismissed. To note no "changed" and "renewed" rows, disable the trigger weir_changed_….
//
//   - A deleted row stays noted if a constraint refuses it, or its note yields no usage: correct the note's data.
//   - Rows that wait to be final in a detached partition or a replaced table are "lost", with the mark 1. Copy those
//     that may still be completed to the view's table, and dismiss the note.
//
// # When counting stops
//
// All rows wait if the table was replaced or rebuilt, if a partition has come or gone with rows, or if row security
// applies to the view's owner. None is lost, and weir doctor prints the fix.
//
// After pg_resetwal -x with too low an id, new rows are noted as "copied", and counting stops until the server's ids
// pass the cursor, as a reset with a higher id makes them do. Then call weir.bill_escaped. weir.usage and tables
// without triggers need weir usage adopt, with the time of the reset. Start a relay before the application, or the ids
// may catch up unnoticed.
//
// # What weir can't tell
//
//   - A copy without its mark is new usage, with two exceptions. Its transaction deletes a counted row with the same
//     primary key and the same values in the view's columns. Or a replaced table has a counted row with those values.
//   - Setting an unread row's mark to '0' means "don't bill", so weir doesn't report it.
//   - weir doesn't see writes while its triggers are disabled, nor statements that name a partition before a pass has
//     given it the triggers.
//   - If a MERGE moves a counted row to another partition, Postgres may hide its change from the triggers. Use UPDATE.
//   - Logical replication fires none of weir's triggers, so weir doctor fails for a table that it writes. Run weir on
//     the publisher. Or, if rows are only inserted, keep the mark out of the publication and call weir.unguard. To bill
//     rows that came with the publisher's marks, set those to DEFAULT.
//
// # The triggers
//
// weir.guard creates them, under a brief lock. They refuse no write, and the application needs no privilege for them. A
// dump without the schema weir restores with errors for them.
//
// After weir.unguard or --no-triggers, weir still notices a replaced table, but no escaped row, and only warns of row
// security. Do without them if a foreign table is a partition that takes writes: Postgres would refuse those.
package attach
