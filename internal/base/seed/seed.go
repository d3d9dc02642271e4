// Package seed gives weir's empty tables the rows of a new installation. It derives them from the catalog, so attached
// tables and subscriptions stay what they are, and count the rows that are written from now on.
package seed

import _ "embed" // seed.sql

// SQL is one statement, for every version of the schema. Only the schema's owner may run it.
//
//go:embed seed.sql
var SQL string
