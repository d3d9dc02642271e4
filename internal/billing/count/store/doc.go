// Package store has what all parts of package count share: the sources of rows, transactions, their round trips and
// errors, and the reading of statements from files.
package store
