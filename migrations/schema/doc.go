// Package schema is the source of weir's schema: one file for each table (with its constraints and indexes), view,
// function and trigger. weir runs only the migrations. So edit these files and ../grants.txt, and generate one:
//
//	go run ./internal/lab/migration NAME
//
// That also formats the files, and keeps the comments above an object and beside a column. The command's documentation
// says which changes need a migration by hand. A test fails while the files and the migrations differ.
//
// Left out are sequences, weir.migrations and the partitions of weir.usage that relays create.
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
