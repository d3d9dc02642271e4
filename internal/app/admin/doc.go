// Package admin has what the commands share with the console and the relay: lists of items, the actions on them, and
// the overview of weir's health. It returns values and prints nothing. What only one feature needs is in its package.
//
// Every change has a preview first, as package action describes. Items that have changed since the preview stay as they
// are, or nothing is done at all.
package admin
