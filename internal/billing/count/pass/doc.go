// Package pass is the transaction that counts new rows of usage into their windows, has those emit that are due, and
// moves the cursor. pass.go has its steps, and package count its invariants.
//
// A cut runs the files of the directory sql in this order: move, fold, leave and reopen. Before the last, package divide
// finds torn windows; package emit follows. Those of time-weighted meters come in between: see levels.go.
//
// The transaction is a store.Pipeline. A step queues its statements with a check of each answer, and awaits them only if it
// needs one, or if the next statement must not run after a bad one. A step that handles errors does its work in a Try.
package pass
