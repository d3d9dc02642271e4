// Package sandbox, for applications' tests, simulates Stripe: the metering part of its API, with state, a clock of its
// own, faults on demand, and a ledger of what was billed. It works without the rest of weir.
//
//	s := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
//	server := httptest.NewServer(s.Handler()) // give its URL to a client of Stripe, with the key sk_test_weir
//
// An event is identified by its account, its mode (live or test) and its identifier. Accounts share nothing, and
// neither do the two modes of one. The ledger is authoritative for what was billed: Entry.Billed is the number of usage
// events with an identifier, and 2 means that a customer pays twice.
//
//	          Handler / StreamHandler
//	request ─► down? ─► faults that don't need the body ─► body ─► key ─► note in the ledger
//	        ─► faults before ─► rate limit ─► Idempotency-Key ─► lane of (customer, meter)
//	        ─► validate, identifier taken?, accept ─► response time ─► faults after ─► response
//	                                          └─► refused later ─► error report ─► webhook
//
// The rules of package fault say which requests go wrong, and how. If Stripe's documentation doesn't specify something,
// Behaviour has a switch for it, whose default is what users have reported. Readings has those for prices, subscriptions
// and invoices. Nothing is stored on disk.
//
// # Invariants
//
//   - Entry.Received counts every request with the identifier, whatever became of it.
//   - An identifier is accepted at most once in a uniqueness window, or with Behaviour.SeparateRoutes once on each
//     route. Totals.BilledAgain counts exceptions.
//   - A response is saved under its Idempotency-Key before it is written, so a client that lost it gets the same one
//     again.
//   - The sandbox's clock (Now, Advance) decides everything. The wall clock only appears in Entry.FirstReceived, in
//     webhook signatures, and in how long a response takes.
//
// # Admin endpoints
//
// The endpoints under /_sandbox/ need no key, and work in spite of faults and Down:
//
//	GET    health, clock, summary, faults
//	GET    reads                            the number of GET requests to the API
//	GET    ledger                           NDJSON of Entry; ?identifier=ID selects one, ?again=1 those billed twice
//	POST   clock {"advance":"25h"}          or {"set":"2026-03-04T12:00:00Z"}
//	POST   close                            move the clock past the current periods, and finalize their invoices
//	POST   faults {"match":{"customer":"cus_*","first":2},"action":{"kind":"reset","when":"after"}}, or a list
//	DELETE faults, faults/{id}
//	POST   down {"down":true}               RST for every API request
//	POST   seed {"meters":[…],"customers":[…]}
//	POST   publish                          close error reports and deliver webhooks now
//	POST   reset
//
// Where Stripe's documentation is silent, ledger/behaviour.go has a switch for each reading. --invoice-readings sets
// those in invoicing/rules.go.
package sandbox
