// Package contract tests what weir and its sandbox assume of Stripe. It has only tests.
// It takes hours, since it waits for invoices. What weir assumes of sending is checked in minutes by weir test stripe.
//
// Each story goes through Stripe's API, and describes what it sees. An assumption is a story that weir's own reader of
// invoices describes: if it fails, weir may bill wrongly. A probe finds out which of the sandbox's readings is Stripe's.
// Against the sandbox, it must see the default reading, and the other one once its switch is set.
//
// docs/billing/testing.md says how to run TestStripe. It refuses any other than a test key. It deletes its test clocks
// with their customers, and deactivates its meters; products and prices remain. Without -stripe, no request leaves the
// machine. -save keeps the bodies of the replies, without keys, links and the account's name.
//
// The stories have only ever run against the sandbox, so a failure at Stripe may also be a story's mistake.
package contract
