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
//
// # Views and marks
//
// One view counts all meters of one command. A meter that is added later gets another source, which shares the table's
// marks and its condition for final rows. A filter is applied once, when weir reads the row.
//
// You can attach several tables, and also a view that passes on its table's weir_xact: the SQL that weir usage attach
// prints for the table shows how to add that column. Relays need no restart.
//
// A row without a tenant, a meter, a time or a valid value is held as "invalid". If the view fails for a row, as in a
// cast, all rows of its transaction wait until you correct the row or the view, and weir doctor and weir_usage_failing
// report it. Other rows are counted, as long as at most 1,000 transactions wait. A flush waits neither for these rows
// nor for invalid ones.
//
// weir reads no row with one of these marks:
//
//   - A row with the mark 0 isn't to be billed, like one from before the attachment; --since can still bill it.
//   - A row with the mark 1 isn't final yet.
//   - A row with the mark 2 is billed, but has lost its mark; --since skips it.
//
// The condition for final rows may use the row's columns, except generated ones, and immutable functions that raise no
// errors. weir's checks run it and the view with the rights of the schema's owner. A trigger of yours that sets its
// columns needs a name that sorts before weir_.
//
// # Escaped rows
//
// weir notes escaped rows in weir.escaped_rows, and goes on billing the others. A note has the row's key, and the
// columns that weir's views read. If constraints, partitioning or triggers need more to insert it again, an attached
// table's row is billed from its note, and a subscription keeps those too. An inserted row's other columns are default
// or empty.
//
//   - If several sources read one table, weir.bill_escaped counts the row for the named source alone, and leaves the
//     table as it is. If a view makes several rows of a "changed" one, such as one for each meter, only those count
//     that have changed. A mark that you set to DEFAULT counts the row for all sources and meters.
//   - A "renewed" row can't be dismissed, and stops its source until you restore the mark. A statement that says
//     weir_xact = DEFAULT counts its rows again on purpose.
//   - A deleted row stays noted if a constraint refuses it, or its note yields no usage. Correct its data and bill it
//     again. For an attached table, you can instead record its usage in weir.usage and dismiss it.
//   - Rows that wait to be final are "lost", with the mark 1, if they stay in a detached partition or a replaced table,
//     which relation names. Copy those that may still be completed to the view's table, and dismiss the note.
//   - A write that leaves the view's usage as it is raises nothing. Nor does one that only sets columns to NULL and adds
//     no quantity, as when an API key is deleted. See weir.harmless_notes, which needs the right to read the tables.
//   - A note keeps the whole of a jsonb column that the view reads. A view that reads the whole row, as
//     to_jsonb(requests) does, reads every column. To ignore all "changed" and "renewed" rows, disable the trigger
//     whose name begins with weir_changed_.
//
// # When counting stops
//
// In these cases all rows of the source or subscription wait. None is lost.
//
//   - If the application renamed the table, and created another under its name, point the view at the new table.
//   - If the application detached a partition or replaced a table with uncounted rows, copy those rows to the view's
//     table, with their marks.
//   - If the application attached a partition that was filled earlier, set its marks to DEFAULT, or call weir.guard if
//     they are billed.
//   - If the application rebuilt an attached table, or deleted and inserted its rows, without their marks, set the
//     copies' marks to '2'.
//   - If the application has row security that applies to the view's owner, give that role BYPASSRLS, or a policy FOR
//     SELECT USING (true).
//
// After pg_resetwal -x with too low an id, counting stops, and the triggers record new rows as "copied". It resumes
// when the server's ids pass the cursor; a reset with a higher id gets them there at once. Then call weir.bill_escaped.
// A table without triggers stops as it does in a copy, and so does weir.usage: run weir usage adopt with the time of
// the reset. Start a relay before the application, or the ids may catch up unnoticed.
//
// # What weir can't tell
//
//   - A copy without its mark is new usage, with two exceptions. Its transaction deletes a counted row with the same
//     primary key and the same values in the view's columns. Or a replaced table has a counted row with those values.
//   - Setting an unread row's mark to '0' means "don't bill", so weir doesn't report it.
//   - weir doesn't see writes while its triggers are disabled.
//   - weir doesn't see statements that name a partition until a pass has given it the triggers. If the owner of
//     weir's schema is no member of the partition's owner, weir doctor asks you to call weir.guard.
//   - If a MERGE moves a counted row to another partition, Postgres may hide its change from the triggers. Use UPDATE.
//   - weir reads a joined table as it is at that moment. Use LEFT JOIN: an inner join skips a row without a partner.
//   - Logical replication fires none of weir's triggers, so weir doctor fails for a table that it writes. Run weir on
//     the publisher. Or, if rows are only inserted, keep the mark out of the publication and call weir.unguard. To bill
//     rows that came with the publisher's marks, set those to DEFAULT.
//
// # The triggers
//
// weir usage attach and weir.subscribe create the triggers by calling weir.guard, which locks the table briefly. They
// refuse no write, take no subtransaction ids, and your application needs no privilege for them. A statement that adds
// or deletes rows leaves a row in weir.tallies until a relay has read the table. A dump without the schema weir
// restores with errors for the triggers.
//
// With a condition for final rows, completing a row changes its indexed mark. That update isn't HOT, and SERIALIZABLE
// transactions may get more serialization failures.
//
// To decline the triggers, give weir usage attach the flag --no-triggers, or call weir.unguard. weir then still notices
// a replaced table, but no escaped row, and only warns of row security. Decline them if a foreign table is a partition
// that takes writes: Postgres would refuse those.
package attach
