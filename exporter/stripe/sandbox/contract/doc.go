// Package contract tests what the sandbox assumes where Stripe's documentation is silent. It has only tests.
//
// Each probe plays a short story through Stripe's API, and describes what it sees. Against the sandbox, it must see the
// default reading, and the other one once its switch is set. To find out which reading is Stripe's, use the secret key
// of an empty Stripe sandbox:
//
//	WEIR_CONTRACT_KEY=sk_test_… go test -v -timeout 2h -run TestStripe ./exporter/stripe/sandbox/contract -stripe
//
// That logs the switches that match Stripe, and fails where neither reading does: please report that. It refuses any
// other than a test key. It deletes its test clocks with their customers, and deactivates its meters; products and
// prices remain. Without -stripe, no request leaves the machine.
//
// The probes have only ever run against the sandbox, so a failure at Stripe may also be a probe's mistake.
package contract
