// Package pass is the transaction that counts new rows of usage into their windows, has those emit that are due, and
// moves the cursor. pass.go has its steps, and package count its invariants.
//
// A cut runs the files of the directory sql in this order: move, fold, leave and reopen. Before the last, package divide
// finds torn windows; package emit follows. Those of time-weighted meters come in between: see levels.go.
package pass
