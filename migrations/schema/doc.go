// Package schema has no Go code: its folder is the source of weir's schema. It has one file for each table (with its
// constraints and indexes), view, function and trigger. weir runs only the migrations in ../history, which hold a copy
// of each version of a function. So read and edit these files and ../grants.txt, and generate a migration:
//
//	go run ./internal/lab/migration NAME
//
// That also formats the files, and keeps the comments above an object and beside a column. The command's documentation
// says which changes need a migration by hand. A test fails while the files and the migrations differ.
//
// Left out are sequences, weir.migrations and the partitions of weir.usage that relays create.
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
// Triggers have replaced the check constraints of weir.outbox and weir.deliveries, because they cost less. Their errors
// have the same SQLSTATE, message, table and constraint name. This differs:
//
//   - The rules aren't in pg_constraint, and an error's detail names the item instead of listing the whole row.
//   - DISABLE TRIGGER USER or ALL switches the rules off. After you enable the triggers again, as a restore with
//     --disable-triggers does, weir doctor prints the statements that make them hold for replica sessions too.
//   - A row with two faults may get the error of the other: 23514 instead of 23502 for a NULL in weir.outbox, and 23001
//     instead of 23514 for an UPDATE of weir.deliveries that also isn't a transition.
//   - A BEFORE trigger on weir.outbox whose name sorts after well_formed changes rows after their check.
//   - Rows that a trigger of yours inserts into weir.deliveries aren't checked, nor those that a subscription applies
//     to it or a full dump restores.
//
// # Locks of a migration
//
// Producers queue behind a step that waits for an exclusive lock. So the step waits only for --lock-timeout, lets them
// pass for a second, and tries again. A migration cancels autovacuum, except one that prevents a wraparound.
package schema
