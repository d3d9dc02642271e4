// Package schema is the source of weir's schema: one file for each table (with its constraints and indexes), view,
// function and trigger. weir runs only the migrations. So edit these files and ../grants.txt, and generate one:
//
//	go run ./internal/lab/migration NAME
//
// That also formats the files, and keeps the comments above an object and beside a column. The command's documentation
// says which changes need a migration by hand. A test fails while the files and the migrations differ.
//
// Left out are sequences, weir.migrations and the partitions of weir.usage that relays create.
package schema
