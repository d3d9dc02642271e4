// Package schedule decides how many items a lane may claim and send.
//
//	flow := schedule.NewSharedFlow(limits, schedule.NewRate(limits.Rate))
//	flow.Advance(time.Now())
//	permit := flow.Room(time.Now()) // how many may be claimed
//
// Flow limits the calls: it learns from each one how many the provider can take, whether it works, and for which
// customers it fails. Which items go next is decided in internal/delivery/due.
//
// The package has no clock, starts no goroutine and does no I/O. It gets the time, and what the provider has replied, as
// arguments. So a test can try every decision, in any order.
//
// README.md has the rules. A Flow keeps these parts under one lock:
//
//	limit.go         how many calls at once: additive increase, multiplicative decrease
//	gate.go          whether the lane sends, probes or waits
//	rate_limits.go   who waits after a 429: one tenant or customer, or all
//	full.go          whether a 503 means that the receiver is full
//	failures.go      which items and customers keep failing
//	hanging.go       which calls to a billing provider end early
//
// learn.go judges each call for all of them. Judge a change by TestPopulation, on seeds that you haven't looked at.
package schedule
