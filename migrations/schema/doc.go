// Package schema has no Go code: its folder is the source of weir's schema. It has one file for each table (with its
// constraints and indexes), view, function and trigger. A file has the name of its object, and a trigger's is
// TABLE.TRIGGER.sql. Left out are weir.migrations, weir.applied_source, the publication, and the partitions of weir.usage
// that relays create.
//
// # Changing a function, view or trigger
//
// Edit, add or delete its file. weir migrate up applies what differs from the database, and drops what is gone. An object
// that has to be dropped and created again keeps its owner and grants. Write a trigger as pg_get_triggerdef prints it, or
// each upgrade locks its table to replace it.
//
// A new object may need a line in ../grants.txt. After you add or delete one, run make schema, which rewrites
// ../privileges.txt. Three functions change like a table, because tables use them: weir.copied, weir.next_id and
// weir.window_hours.
//
// # Changing a table
//
// Edit its file, which is what a new installation runs. For the databases that exist, add a step with the next number,
// such as ../history/0157_level_notes.sql. Add the way back to ../rollback.sql, which has the format of a step. Then run
// make schema, which rewrites ../schema.json. TestUpgradeAndRollbackOfThePreviousRelease compares the results.
//
// A step has up to three parts:
//
//	ALTER TABLE weir.levels ADD COLUMN IF NOT EXISTS note text;
//	COMMIT;
//	DROP INDEX CONCURRENTLY IF EXISTS weir.levels_note_idx;
//	CREATE INDEX CONCURRENTLY levels_note_idx ON weir.levels (note);
//
//	-- weir:before-objects
//	DROP VIEW weir.level_remarks; -- it loses a column, so its source can't replace it
//
//	-- weir:after-objects
//	UPDATE weir.levels SET note = remark WHERE remark IS NOT NULL;
//	ALTER TABLE weir.levels DROP COLUMN remark;
//
// The first part runs while producers use the functions and triggers of any earlier release, so it only adds. It must be
// repeatable, because an interrupted upgrade begins again. A line with COMMIT ends a transaction. An index that is built
// concurrently, and a DO $batches$ block that commits by itself, run outside any.
//
// The other two parts run in the one transaction that replaces the objects. Replacing a trigger locks its table, so producers
// may be waiting during after-objects. A conversion that reads many items therefore belongs in before-objects.
// A step that calls one of weir's functions has its own copy, since the function's source will change.
//
// # Functions by subject
//
//	functions/outbox            enqueueing and checking items, their deliveries, and the inbox
//	functions/packs             packing finished items, and reading and changing packed ones
//	functions/usage             recording and importing usage, its partitions, its windows and its retention
//	functions/billing           who pays, billing periods, cutovers, and where a window's items go
//	functions/table_setup       followed tables: from the settings in usage.tables to their triggers
//	functions/table_rows        followed tables: what a written row bills, and usage that is set aside
//	functions/table_comparison  followed tables: comparing their rows with what was billed
//	functions/marks             tables that are attached by a column that marks each row with its transaction
//	functions/outbox_tables     plain tables of the application, whose pending rows weir moves into its outbox
//
// # Triggers as checks
//
// Triggers take the place of check constraints and generated columns in weir.outbox and weir.deliveries, because they cost
// less. Their errors have the SQLSTATE, message, table and constraint name of a check constraint. This differs:
//
//   - The rules aren't in pg_constraint, and an error's detail names the item instead of listing the whole row.
//   - With DISABLE TRIGGER USER or ALL, an insert must give the columns identity, open and attention itself, and an update
//     of a delivery's state must set open and attention. After you enable the triggers again, as a restore with
//     --disable-triggers does, weir doctor prints the statements that make them hold for replica sessions too.
//   - A row with two faults may get the error of the other: 23514 instead of 23502 for a NULL in weir.outbox.
//   - A BEFORE trigger on weir.outbox whose name sorts after write_delivery must neither change nor skip a row.
//   - A row that is inserted into weir.deliveries with a value for open isn't checked, as in a dump or a subscription.
//   - The relay's claim of a pending item and its acceptance skip the checks, unless the setting weir.always_check is on.
//     The servers of tests and simulations have it on.
//
// # Locks of a migration
//
// Producers queue behind a step that waits for an exclusive lock. So the step waits only for --lock-timeout, lets them
// pass for a second, and tries again. A migration cancels autovacuum, except one that prevents a wraparound.
package schema
