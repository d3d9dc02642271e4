// Package customers finishes the items of customers that the provider lacks, and for which it therefore gives no sums.
//
// The items of a deleted customer need nobody (deleted.go). Those of a customer that Stripe has never had are rejected
// together, so that a person can send them to the right one (unknown.go). Each new customer is looked up for that
// (newcomers.go).
package customers
