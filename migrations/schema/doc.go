// Package schema holds the current schema for reading: one file for each table (with its constraints and indexes), view,
// function and trigger. weir never runs these files. The migrations create the schema, and ../grants.txt has the
// privileges. Left out are weir.migrations and the partitions of weir.usage that relays create.
//
// A test compares the files with a migrated database. After adding a migration, rewrite them:
//
//	go test ./migrations/schema -update
//
// That keeps the comments above an object and beside a column, so edit those here. An object without a comment gets the
// one from its migration.
package schema
