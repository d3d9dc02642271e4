// Package admin implements what operators do: show items, requeue, hold, replace, abandon and recover them, compare them with
// Stripe's sums, and remove finished ones. It returns values and prints nothing.
//
// Every change has a preview first. The preview returns a token, and the change needs that token. Items that have changed since
// the preview stay as they are, or nothing is done at all.
package admin
